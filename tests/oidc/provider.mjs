// A certified OpenID provider on loopback (oidc-provider): `node provider.mjs PORT FOLDER`, where FOLDER has its package. Its keys are new with each
// start. Whoever is called NAME there has the address NAME@example.com. `POST /sign` signs any claims with its key, or with another one, as an
// issuer would not: that is what a verifier has to refuse.
import { createRequire } from 'node:module';
import { createServer } from 'node:http';
import { pathToFileURL } from 'node:url';

// Nobody reads its output after `ready`, and a notice would end it.
console.info = () => {};
// An optional third argument is a JSON object that lists the groups of each user.
const [port, folder, customGroups] = process.argv.slice(2);
const issuer = `http://127.0.0.1:${port}`;
const from = name => import(pathToFileURL(createRequire(`${folder}/package.json`).resolve(name)));
const { Provider } = await from('oidc-provider');
const { exportJWK, generateKeyPair, SignJWT, UnsecuredJWT } = await from('jose');

const name = `key-${Date.now()}`;
const keys = await generateKeyPair('RS256', { extractable: true });
const other = await generateKeyPair('RS256', { extractable: true });
const groups = customGroups ? JSON.parse(customGroups) : { ann: ['search', 'support'], bob: ['search'], root: ['platform'] };
const provider = new Provider(issuer, {
  jwks: { keys: [{ ...await exportJWK(keys.privateKey), kid: name, use: 'sig', alg: 'RS256' }] },
  clients: [{
    client_id: 'tokligence',
    client_secret: 'a secret: with / signs+',
    application_type: 'native',
    redirect_uris: ['http://127.0.0.1/console/signed-in', 'http://127.0.0.1/'],
  }],
  claims: { openid: ['sub'], email: ['email', 'email_verified'], profile: ['name', 'groups'] },
  findAccount: (_, id) => ({
    accountId: id,
    claims: () => ({ sub: id, email: `${id}@example.com`, email_verified: true, name: id, groups: groups[id] ?? [] }),
  }),
  cookies: { keys: ['only for tests'] },
});
const answer = provider.callback();
createServer(async (request, response) => {
  // Its own pages would load a font from elsewhere.
  response.setHeader('content-security-policy', "default-src 'self' 'unsafe-inline'");
  if (request.url !== '/sign') return answer(request, response);
  let text = '';
  for await (const piece of request) text += piece;
  const { claims, by } = JSON.parse(text);
  const now = Math.floor(Date.now() / 1000);
  const all = { iss: issuer, aud: 'gateway', exp: now + 600, ...claims };
  const token = by === 'nobody' ? new UnsecuredJWT(all).encode()
    : await new SignJWT(all).setProtectedHeader({ alg: 'RS256', kid: name }).sign((by === 'another' ? other : keys).privateKey);
  response.end(token);
}).listen(Number(port), '127.0.0.1', () => console.log('ready'));
