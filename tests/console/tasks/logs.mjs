// The views and tasks of Logs, the audit log and batches.
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { PROVIDER_ERROR, PROVIDER_REPLY } from '../mocks.mjs';

const rows = page => page.locator('.requests tbody tr');
const createKey = async (gateway, name, settings) => (await gateway.admin('POST', '/keys', { name, ...settings })).key;
const waitForEntry = (gateway, id) => gateway.waitFor(id, () => gateway.admin('GET', `/logs/${id}`).catch(() => false));

function addModel(gateway, name, settings) {
  const set = { base_url: gateway.provider, ...settings };
  return gateway.admin('PUT', `/models/${name}`, { new: true, untested: true, set });
}

async function selectFilter(page, label, value) {
  await page.locator('.filter summary', { hasText: label }).click();
  await page.locator('.filter [open] .picks').getByText(value, { exact: true }).click();
  await page.getByLabel(`Remove filter: ${label}`).waitFor();
}

async function signIn(page, key) {
  await page.context().clearCookies();
  await page.reload();
  await page.locator('input[name=key]').fill(key);
  await page.keyboard.press('Enter');
  await page.locator('#sidebar').waitFor({ state: 'attached' });
}

// Creates a captured request with a fallback and tool calls, a session, a batch and a change, once for all views.
let examples;
const createExamples = gateway => examples ??= (async () => {
  await addModel(gateway, 'backup');
  await addModel(gateway, 'primary', { upstream_model: 'mock-500', fallback: ['backup'] });
  const key = await createKey(gateway, 'travel-agent', { team: 'search', session_tokens: 50_000, rpm: 600 });
  await gateway.admin('PUT', '/capture/policies/key:travel-agent', { duration_s: 3600 });
  const call = { id: 'call_1', type: 'function', function: { name: 'get_weather', arguments: '{"city":"Paris"}' } };
  const messages = [
    { role: 'system', content: 'You are a travel assistant.' },
    { role: 'user', content: 'Do I need an umbrella in Paris?' },
    { role: 'assistant', tool_calls: [call] },
    { role: 'tool', tool_call_id: 'call_1', content: 'Light rain, 12 °C' },
  ];
  const { id } = await gateway.chat(key, 'primary', '', { messages, stream: true, max_tokens: 50 });
  await gateway.admin('PATCH', '/keys/travel-agent', { rpm: 300, budget_usd: 25 });
  await gateway.keyFor('auditor');
  await gateway.admin('PUT', '/capture/readers/key:aud-laptop', {});
  const params = { model: 'gpt-6-sol', max_tokens: 20, messages: [{ role: 'user', content: 'Classify this ticket.' }] };
  const response = await fetch(`${gateway.url}/v1/messages/batches`, {
    method: 'POST',
    headers: { 'x-api-key': key, 'Content-Type': 'application/json' },
    body: JSON.stringify({ requests: ['a', 'b', 'c'].map(custom_id => ({ custom_id, params })) }),
  });
  assert.equal(response.status, 200, await response.text());
  await waitForEntry(gateway, id);
  await gateway.waitFor('the content', async () => (await gateway.admin('GET', '/capture/requests')).requests.length);
})();

const view = (name, path, prepare, as) => ({ name, path, prepare, as, setUp: createExamples });
const follow = (selector, expected) => async page => {
  await page.locator(selector).first().click();
  await page.waitForSelector(expected);
};

export const pages = () => [
  view('logs-filter', '/logs?errors=true', follow('.filter summary:has-text("API key")', '.picks button')),
  view('logs-more-filters', '/logs?min_latency_us=100000', follow('.more summary', '.more [open]')),
  view('logs-drawer', '/logs?errors=true', follow('.requests a', '#drawer .why')),
  { name: 'logs-demo', path: '/logs?errors=true', gateway: 'demo' },
  { name: 'logs-sessions-demo', path: '/logs?tab=sessions', gateway: 'demo' },
  view('logs-sessions', '/logs?tab=sessions'),
  view('logs-session', '/logs?tab=sessions&key=travel-agent', follow('tbody a[href*="session="]', '.session-timeline li')),
  view('logs-capture', '/logs?tab=capture'),
  view('logs-capture-dialog', '/logs?tab=capture&dialog=create&team=search'),
  view('logs-conversation', '/logs?model=primary', async page => {
    await follow('.requests a', '.timeline')(page);
    await follow('.content-offer button', '.transcript')(page);
  }, 'auditor'),
  view('audit-entry', '/audit?action=key.update&target=travel-agent', follow('td a', 'dialog:modal')),
  view('audit-versions', '/audit?tab=versions'),
  view('audit-limits', '/audit?tab=limits', async page => {
    await page.goto(`/console/audit?tab=limits&at=${new Date().toISOString().slice(0, 19)}`);
  }),
  view('batch-list', '/batches'),
  view('batch-details', '/batches', follow('td a', '.log-figures')),
];

export const interactions = [
  {
    name: 'task: find out why the gateway rejected a request',
    async run(page) {
      await page.goto('/console/logs');
      await selectFilter(page, 'Outcome', 'Rejected');
      await selectFilter(page, 'API key', 'research-prod');
      assert.equal(await rows(page).filter({ hasText: '6 requests per day (key:research-prod)' }).count(), 2);
      await rows(page).first().click();
      assert.match(await page.locator('.why').innerText(), /limit of 6 requests per day/);
      await page.getByRole('heading', { name: 'Keys that used the limit' }).waitFor();
      await page.getByRole('link', { name: 'research', exact: true }).click();
      await page.getByRole('heading', { name: 'research', level: 1 }).waitFor();
    },
  },
  {
    name: 'task: raise the limit that rejected a request, and undo the change',
    async run(page, gateway) {
      const key = await createKey(gateway, 'too-tight', { requests_per_day: 1, rpm: 50 });
      const send = () => gateway.chat(key, 'gpt-6-sol');
      const [served, rejected] = [await send(), await send()];
      await Promise.all([served, rejected].map(({ id }) => waitForEntry(gateway, id)));
      await page.goto('/console/logs?key=too-tight');
      await rows(page).first().click();
      const shown = ({ id }) => page.locator('#drawer').getByText(id).first().waitFor();
      await shown(rejected);
      await page.getByLabel('Next request').click();
      await shown(served);
      await page.keyboard.press('k');
      await page.getByRole('link', { name: 'Edit limit' }).click();
      await page.locator('dialog:modal [name^=requests_per_day]:focus').fill('5');
      await page.getByText('1 more request served').waitFor();
      await page.getByRole('button', { name: 'Save' }).click();
      await page.getByRole('button', { name: 'Undo' }).waitFor();
      assert.equal((await send()).status, 200);
      await Promise.all([page.waitForEvent('load'), page.getByRole('button', { name: 'Undo' }).click()]);
      const limits = await gateway.admin('GET', '/keys/too-tight');
      assert.deepEqual([limits.requests_per_day, limits.rpm, (await send()).status], [1, 50, rejected.status]);
    },
  },
  {
    name: 'role: an auditor sees why a request was rejected, but no button that changes the limit',
    as: 'auditor',
    async run(page, { sample }) {
      await page.goto(`/console/logs/${sample.rejected}`);
      assert.match(await page.locator('.why').innerText(), /To raise the limit, ask/);
      assert.equal(await page.getByRole('link', { name: 'Edit limit' }).count(), 0);
    },
  },
  {
    name: "Logs shows and reads times in the viewer's time zone",
    timezoneId: 'Asia/Kathmandu',
    async run(page, { admin, sample }) {
      const at = Date.parse((await admin('GET', `/logs/${sample.rejected}`)).at);
      const local = minutes => new Date(at + (5 * 60 + 45 + minutes) * 60_000).toISOString().slice(0, 16);
      await page.goto('/console');
      await page.goto(`/console/logs?key=research-prod&from=${local(0)}&to=${local(1)}`);
      const shown = await page.locator(`[data-request=${sample.rejected}] time`).innerText();
      assert.ok(shown.includes(local(0).slice(11)), shown);
    },
  },
  {
    name: "task: find the reason for a provider's 400",
    async run(page, gateway) {
      await addModel(gateway, 'short-context');
      const { id } = await gateway.chat(await createKey(gateway, 'long-prompts'), 'short-context', 'mock-400');
      // The page waits for a request that is not in the log yet.
      await page.goto('/console/logs');
      await page.getByLabel('Request ID').fill(id);
      await page.keyboard.press('Enter');
      await page.locator('.request-error', { hasText: 'Provider error' }).getByText(PROVIDER_ERROR).waitFor();
      assert.match(await page.locator('.timeline').innerText(), /Attempt 1\s+400 Upstream error/);
      assert.equal(await page.locator('#live').getAttribute('data-live'), null);
    },
  },
  {
    name: 'task: see what a request contained',
    async run(page, gateway) {
      await addModel(gateway, 'assistant');
      const key = await createKey(gateway, 'help-desk');
      const reader = await gateway.keyFor('operator');
      await page.goto('/console/logs');
      await page.getByRole('link', { name: 'Content capture' }).click();
      await page.getByRole('link', { name: 'Start capture' }).click();
      await page.getByRole('combobox', { name: 'API key' }).fill('help-desk');
      await page.getByRole('button', { name: 'Start capture' }).click();
      const policy = page.getByRole('table', { name: 'Active captures' }).getByRole('row', { name: 'help-desk' });
      const minutes = (Date.parse(await policy.locator('time').getAttribute('datetime')) - Date.now()) / 60_000;
      assert.ok(minutes > 58 && minutes <= 60, `The capture ends in ${minutes} minutes.`);
      await gateway.chat(key, 'assistant', 'Where is <b>order 1234</b>?');
      await page.getByRole('table', { name: 'Captured requests' }).getByRole('row', { name: 'help-desk' }).waitFor();
      await policy.getByRole('button', { name: 'Stop capture' }).click();
      await policy.waitFor({ state: 'detached' });

      await page.goto('/console/logs?key=help-desk');
      await rows(page).click();
      await page.getByRole('button', { name: 'View content' }).click();
      // This is a development node, whose admin needs no permission.
      await page.locator('.transcript').getByText('Where is <b>order 1234</b>?').waitFor();
      const requestUrl = page.url();
      await page.goto('/console/logs');
      await page.getByRole('link', { name: 'Content capture' }).click();
      await page.getByRole('link', { name: 'Grant access' }).click();
      await page.getByRole('combobox', { name: 'API key' }).fill('olga-laptop');
      await page.getByRole('button', { name: 'Grant access' }).click();
      await page.getByRole('table', { name: 'Readers' }).getByText('olga-laptop').waitFor();
      await signIn(page, reader);
      await page.goto(requestUrl);
      await page.getByRole('button', { name: 'View content' }).click();
      await page.locator('.transcript').getByText('Where is <b>order 1234</b>?').waitFor();
      await page.locator('.transcript').getByText(PROVIDER_REPLY).waitFor();
      await page.reload();
      await page.getByRole('button', { name: 'View content' }).waitFor();
      await page.goto('/console/audit?actor=olga&action=capture.read');
      assert.equal(await page.getByRole('link', { name: 'Content read' }).count(), 1);
    },
  },
  {
    name: 'the live tail of Logs adds requests until it is paused',
    async run(page, gateway) {
      const key = await createKey(gateway, 'tailed');
      await page.clock.install();
      await page.goto('/console/logs?key=tailed');
      await page.getByText('No matching requests').waitFor();
      await gateway.chat(key, 'gpt-6-sol');
      await page.locator('.arrived').waitFor();
      await page.getByLabel('Live: pause').click();
      assert.match(page.url(), /live=off/);
      await waitForEntry(gateway, (await gateway.chat(key, 'gpt-6-sol')).id);
      await page.clock.runFor(10_000);
      assert.equal(await page.evaluate('source.readyState === EventSource.CLOSED'), true);
      assert.equal(await rows(page).count(), 1);
      await page.getByLabel('Paused: resume').click();
      await rows(page).nth(1).waitFor();
    },
  },
  {
    name: 'a click on the histogram of Logs opens the matching requests, which can be exported',
    async run(page, gateway) {
      await gateway.waitFor('the statistics', async () => {
        return (await gateway.admin('GET', '/stats?key=research-prod')).total.rejected === 2;
      });
      await page.goto('/console/logs?key=research-prod&errors=true&live=off');
      const bar = page.locator('.bucket', { hasText: /Rejected [1-9]/ }).last();
      const count = Number((await bar.textContent()).match(/Rejected (\d+)/)[1]);
      await bar.click();
      await page.waitForURL(/errors=true&key=research.+&from=.+&to=/);
      assert.equal(await rows(page).count(), count);
      await page.getByText('Export').click();
      const [download] = await Promise.all([page.waitForEvent('download'), page.getByText('CSV').click()]);
      assert.equal((await readFile(await download.path(), 'utf8')).trim().split('\n').length, count + 1);
      await page.getByLabel('Remove filter: Errors only').click();
      await rows(page).filter({ hasText: '200 Succeeded' }).first().waitFor();
    },
  },
  {
    name: 'a session can be stopped, and extending it resumes it',
    async run(page, gateway) {
      const key = await createKey(gateway, 'runaway', { session_tokens: 10_000 });
      const send = async () => (await gateway.chat(key, 'gpt-6-sol', 'Hello', { max_tokens: 20 })).status;
      assert.equal(await send(), 200);
      await page.goto('/console/logs?tab=sessions&key=runaway');
      await page.getByRole('button', { name: 'Stop' }).click();
      await page.getByText('Stopped', { exact: true }).waitFor();
      assert.equal(await send(), 402);
      await page.getByRole('link', { name: 'Extend' }).click();
      await page.getByLabel('Additional tokens').fill('5,000');
      await page.getByRole('button', { name: 'Extend session' }).click();
      await page.getByText('of 15,000').waitFor();
      assert.equal(await send(), 200);
    },
  },
];
