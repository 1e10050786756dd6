// Usage: node provider.mjs PORT GATEWAY_URL
// The company's identity provider, which also protects the MCP server. A refresh token that is used twice revokes its
// grant.
import Provider from 'oidc-provider';

const [port, gateway] = process.argv.slice(2);
const client = (id, path) => ({
  client_id: id,
  client_secret: 'client-secret',
  redirect_uris: [gateway + path],
  grant_types: ['authorization_code', 'refresh_token'],
});
const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [client('console', '/console/signed-in'), client('tickets', '/console/connect/tickets')],
  claims: { email: ['email', 'email_verified'], profile: ['name', 'groups'] },
  conformIdTokenClaims: false,
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, name: sub, email: `${sub}@example.com`, email_verified: true, groups: ['red'] }),
  }),
  rotateRefreshToken: true,
  features: {
    registration: { enabled: true },
    revocation: { enabled: true },
    resourceIndicators: {
      getResourceServerInfo: (_, audience) => ({ scope: 'tools', audience, accessTokenTTL: 3, accessTokenFormat: 'jwt' }),
    },
  },
});
provider.on('refresh_token.consumed', () => console.log('refreshed'));
provider.on('grant.revoked', () => console.log('revoked'));
provider.listen(Number(port), '127.0.0.1', () => console.log('ready'));
