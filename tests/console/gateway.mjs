// Starts development gateways on loopback for the browser checks.
//
// Each file in tasks/ exports `interactions`, and can export `pages` in the format of pages.mjs. An interaction is
// `{ name, variant, as, gateway, run(page, gateway) }`. Pages also accept `as` and `gateway`, and the hooks
// `setUp(gateway)` and `prepare(page, gateway)`, which run before and after the page loads.
//
//   variant   'light' (default), 'dark' or 'phone'.
//   as        'admin' (default, the admin key), 'visitor' (signed out), or a key of ROLES below, such as 'lead'.
//   gateway   'seeded' (default)  Has the data of seed.mjs. It is shared, so change only objects that you create.
//             'demo'              Has a week of traffic from `gatewayd dev --demo`. It is shared too.
//             'empty'             A new installation for this check alone. It has only the built-in `loopback` model.
//             'private'           A seeded gateway for this check alone.
//
// The `gateway` argument of `run` has these members:
//
//   url, adminKey, sample            `sample` has the request IDs `served` and `rejected` if the gateway is seeded.
//   admin(method, path, body)        Calls `/api/v1/admin` + path, and returns the JSON. Throws on an error status.
//   chat(key, model, prompt, extra)  Sends a chat request with `extra` in its body. Returns `{ status, id, text }`.
//   keyFor(as)                       Returns an API key that signs in with that role.
//   waitFor(subject, probe)          Polls `probe` until it returns a truthy value, and returns that value.
//   provider                         The base URL of a mock provider (`scripted-upstream`), ending in `/v1`. It accepts
//                                    any API key and model, streams on request, and responds with PROVIDER_REPLY from
//                                    mocks.mjs. If the upstream model name or the prompt contains
//                                      mock-500   it returns 500,
//                                      mock-400   it returns 400 with the message PROVIDER_ERROR,
//                                      mock-slow  it waits 0.5 s and then sends 20 tokens over 1 s.
//   upstream.setRules(rules)         Adds rules in the format of tests/support/src/upstream/script.rs for this check.
//   upstream.requests()              Returns the requests that the provider has received during this check.
//   webhook.url, webhook.received    A receiver for any path, and its `{ path, headers, body }` list for this check.
//                                    Paths that start with `/fail` return 500.
import { startProgram, waitFor } from './process.mjs';
import { seed } from './seed.mjs';

// The users are created on first use. The lead and the member belong to the team `search`.
export const ROLES = {
  lead: { name: 'ann', role: 'team_lead', team: 'search' },
  member: { name: 'dev', role: 'gateway_user', team: 'search' },
  operator: { name: 'olga', role: 'gateway_admin' },
  auditor: { name: 'aud', role: 'auditor' },
  finance: { name: 'fin', role: 'finance' },
};

function send(url, key, method, body) {
  const headers = { Authorization: `Bearer ${key}`, 'Content-Type': 'application/json' };
  return fetch(url, { method, headers, body: body && JSON.stringify(body) });
}

function client(url, adminKey) {
  const admin = async (method, path, body) => {
    const response = await send(`${url}/api/v1/admin${path}`, adminKey, method, body);
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path} returned ${response.status}: ${text}`);
    return text && JSON.parse(text);
  };
  const chat = async (key, model, content = 'Hello', extra = {}) => {
    const body = { model, messages: [{ role: 'user', content }], ...extra };
    const response = await send(`${url}/v1/chat/completions`, key, 'POST', body);
    return { status: response.status, id: response.headers.get('x-request-id'), text: await response.text() };
  };
  const ensure = async (collection, object) => {
    const response = await send(`${url}/api/v1/admin/${collection}/${object.name}`, adminKey, 'GET');
    if (response.status === 404) await admin('POST', `/${collection}`, object);
  };
  const createKey = async as => {
    const user = ROLES[as];
    if (!user) throw new Error(`Unknown role "${as}". Use admin, visitor, ${Object.keys(ROLES).join(', ')}.`);
    if (user.team) await ensure('teams', { name: user.team });
    await ensure('users', { ...user, email: `${user.name}@example.com` });
    const scopes = user.role === 'gateway_user' ? {} : { scopes: ['admin'] };
    return (await admin('POST', '/keys', { name: `${user.name}-laptop`, user: user.name, ...scopes })).key;
  };
  const keys = { admin: adminKey };
  return { url, adminKey, admin, chat, waitFor, keyFor: async as => (keys[as] ??= await createKey(as)) };
}

// Starts a gateway of the given type. Call `stop` to stop it and delete its data.
export async function startGateway(bin, type, { upstream, webhook }) {
  if (!['seeded', 'demo', 'empty', 'private'].includes(type)) throw new Error(`Unknown gateway type "${type}".`);
  const args = ['dev', '--no-browser', '--listen', '127.0.0.1:0', '--data-dir', 'data'];
  if (type === 'demo') args.push('--demo');
  const { ready, read, stop } = await startProgram(bin, 'gatewayd', args, 'data/ready.json');
  try {
    const gateway = client(`http://${JSON.parse(ready).address}`, await read('data/admin-key'));
    const sample = type === 'seeded' || type === 'private' ? await seed(gateway) : {};
    return { ...gateway, sample, provider: upstream.url, upstream, webhook, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
