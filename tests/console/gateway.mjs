// Starts a development gateway on loopback, and fills it with sample objects and requests.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

async function waitFor(subject, probe) {
  for (const deadline = Date.now() + 120_000; Date.now() < deadline; await sleep(100)) {
    const result = await probe();
    if (result) return result;
  }
  throw new Error(`Timed out waiting for ${subject}.`);
}

// Runs `use` with a gateway, and then stops the gateway and deletes its data.
export async function withGateway(bin, use) {
  const folder = await mkdtemp(join(tmpdir(), 'console-'));
  const args = ['dev', '--no-browser', '--listen', '127.0.0.1:0', '--data-dir', 'data'];
  const node = spawn(resolve(bin, 'gatewayd'), args, { cwd: folder, stdio: ['ignore', 'ignore', 'pipe'] });
  const exit = once(node, 'exit');
  let log = '';
  node.stderr.on('data', chunk => { log += chunk; });
  await once(node, 'spawn');
  try {
    const read = name => readFile(join(folder, 'data', name), 'utf8').catch(() => '');
    const ready = await waitFor('the gateway to start', () => {
      if (node.exitCode !== null) throw new Error(`The gateway exited:\n${log}`);
      return read('ready.json');
    });
    const url = `http://${JSON.parse(ready).address}`;
    const adminKey = (await read('admin-key')).trim();
    const admin = async (method, path, body) => {
      const response = await send(`${url}/api/v1/admin${path}`, adminKey, method, body);
      if (!response.ok) throw new Error(`${method} ${path} returned ${response.status}: ${await response.text()}`);
      return response.json();
    };
    return await use({ url, adminKey, admin });
  } finally {
    node.kill('SIGKILL');
    await exit;
    await rm(folder, { recursive: true });
  }
}

function send(url, key, method, body) {
  const headers = { Authorization: `Bearer ${key}`, 'Content-Type': 'application/json' };
  return fetch(url, { method, headers, body: body && JSON.stringify(body) });
}

// Returns the ID of a served request and of a rejected request, and the API key of a team lead.
export async function seed({ url, admin }) {
  const models = ['gpt-5', 'claude-opus', 'gemini-pro'];
  for (const model of models) {
    await admin('PUT', `/models/${model}`, { new: true, set: { dialect: 'loopback', max_rpm: 6000 } });
    await admin('PUT', `/prices/${model}`, { input_nano_usd_per_1k: 15e6, output_nano_usd_per_1k: 75e6 });
  }
  const sample = {};
  let sent = 0;
  const teams = [['search', 'ann', 20, 17], ['support', 'ben', 60, 9], ['research', 'chloe', 6, 8]];
  for (const [team, user, limit, requests] of teams) {
    await admin('POST', '/teams', { name: team, budget_usd: 500 });
    await admin('POST', '/users', { name: user, email: `${user}@example.com`, team, role: 'team_lead' });
    await admin('POST', '/keys', { name: `${team}-staging`, team, rpm: 60, expires_in_s: 30 * 86_400 });
    const { key } = await admin('POST', '/keys', { name: `${team}-prod`, team, requests_per_day: limit });
    for (let index = 0; index < requests; index++) {
      const messages = [{ role: 'user', content: 'Summarize this ticket. '.repeat(20 + index * 9) }];
      const body = { model: models[index % models.length], messages, max_tokens: 200 };
      const response = await send(`${url}/v1/chat/completions`, key, 'POST', body);
      await response.text();
      sample[response.ok ? 'served' : 'rejected'] = response.headers.get('x-request-id');
      sent += response.ok;
    }
  }
  await admin('PATCH', '/keys/research-staging', { suspended: true });
  sample.leadKey = (await admin('POST', '/keys', { name: 'ann-laptop', user: 'ann', scopes: ['admin'] })).key;
  await waitFor('the usage records', async () => (await admin('GET', '/usage?limit=1000')).usage.length >= sent);
  return sample;
}
