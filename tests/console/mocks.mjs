// Loopback servers that replace a model provider and a webhook receiver. gateway.mjs describes how to use them.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { startProgram } from './process.mjs';

export const PROVIDER_REPLY = 'Hello from the mock provider.';
export const PROVIDER_ERROR = "This model's maximum context length is 8192 tokens.";

const failure = (status, message) => ({ act: { status: { status, body: JSON.stringify({ error: { message } }) } } });
const REPLIES = {
  'mock-500': failure(500, 'The server had an error while processing your request.'),
  'mock-400': failure(400, PROVIDER_ERROR),
  'mock-slow': { head_delay_ms: 500, spread_ms: 1000, output_tokens: 20 },
};
const SCRIPT = {
  models: ['mock-chat', ...Object.keys(REPLIES)],
  rules: Object.entries(REPLIES).map(([trigger, reply]) => ({ body_contains: trigger, reply })),
  otherwise: { text: PROVIDER_REPLY, output_tokens: 7 },
};

export async function startProvider(bin) {
  const args = ['--listen', '127.0.0.1:0', '--address-file', 'address'];
  const { ready: address, stop } = await startProgram(bin, 'scripted-upstream', args, 'address');
  const control = async (method, route, body) => {
    const response = await fetch(`http://${address}/_control/${route}`, { method, body: JSON.stringify(body) });
    if (!response.ok) throw new Error(`The mock provider rejected ${method} ${route}: ${await response.text()}`);
    return response;
  };
  const setRules = rules => control('PUT', 'script', { ...SCRIPT, rules: [...rules, ...SCRIPT.rules] });
  return {
    url: `http://${address}/v1`,
    setRules,
    requests: async () => (await control('GET', 'record')).json(),
    reset: () => Promise.all([setRules([]), control('DELETE', 'record')]),
    stop,
  };
}

export async function startWebhook() {
  const received = [];
  const server = createServer(async (request, response) => {
    received.push({ path: request.url, headers: request.headers, body: await text(request) });
    response.writeHead(request.url.startsWith('/fail') ? 500 : 200).end('ok');
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    url: `http://127.0.0.1:${server.address().port}`,
    received,
    reset: () => received.splice(0),
    stop: () => server.close().closeAllConnections(),
  };
}
