// Usage: node sdk_client.mjs URL
// Signs in with the official TypeScript SDK, and calls a tool with each line of its input.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createInterface } from 'node:readline';
import { UnauthorizedError } from '@modelcontextprotocol/sdk/client/auth.js';
import { Client } from '@modelcontextprotocol/sdk/client/index.js';
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js';
import { InMemoryOAuthClientProvider } from '@modelcontextprotocol/sdk/examples/client/simpleOAuthClientProvider.js';

const listener = createServer((_, response) => response.end('Done')).listen(0, '127.0.0.1');
await once(listener, 'listening');
const callback = once(listener, 'request');
const redirect = `http://127.0.0.1:${listener.address().port}/callback`;
const metadata = { client_name: 'TypeScript SDK', redirect_uris: [redirect] };
const open = url => execFileSync(process.env.BROWSER, [url.href]);
const authProvider = new InMemoryOAuthClientProvider(redirect, metadata, open);
const newTransport = () => new StreamableHTTPClientTransport(new URL(process.argv[2]), { authProvider });

const client = new Client({ name: 'test', version: '1' });
const first = newTransport();
await assert.rejects(client.connect(first), UnauthorizedError);
const [request] = await callback;
await first.finishAuth(new URL(request.url, redirect).searchParams.get('code'));
await client.connect(newTransport());
for await (const text of createInterface({ input: process.stdin })) {
  console.log('result:', (await client.callTool({ name: 'echo', arguments: { text } })).content[0].text);
}
