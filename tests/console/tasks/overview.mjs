// Checks of the Overview and Usage & spend pages.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';

const cells = (page, name) =>
  page.locator('tr', { has: page.getByText(name, { exact: true }) }).locator('td').allInnerTexts();

// Opens a circuit breaker, and exhausts a budget.
async function causeIssues({ admin, chat }) {
  await admin('PUT', '/circuits/claude-opus', { state: 'open' });
  const { key } = await admin('POST', '/keys', { name: 'nightly-evals', budget_usd: 200 });
  await admin('POST', '/quotas/key:nightly-evals/adjust', { quota: 'budget_nano_usd', delta: 200e9 });
  assert.equal((await chat(key, 'gpt-6-sol')).status, 429);
  return key;
}

export const pages = () => [
  { name: 'overview-demo', path: '', gateway: 'demo' },
  { name: 'overview-new', path: '', gateway: 'empty' },
  { name: 'overview-issues', path: '?range=1h', gateway: 'private', setUp: causeIssues },
  { name: 'usage-demo', path: '/usage', gateway: 'demo' },
  { name: 'usage-export', path: '/usage?by=key&team=search', prepare: page => page.click('.export summary') },
  { name: 'usage-requests', path: '/usage?tab=requests&by=model', gateway: 'demo' },
  { name: 'usage-caching', path: '/usage?tab=caching', gateway: 'demo' },
  { name: 'usage-cache-misses', path: '/usage?tab=misses', gateway: 'demo' },
  { name: 'usage-closing', path: '/usage?tab=closing', as: 'finance' },
];

export const interactions = [
  {
    name: 'task: start and send a first request with the three steps',
    gateway: 'empty',
    async run(page, gateway) {
      await page.goto('/');
      await page.getByText('0 of 3 steps done').waitFor();
      await page.getByRole('link', { name: 'Add model' }).click();
      await page.getByLabel('Search providers').fill('openai-c');
      await page.keyboard.press('Enter');
      await page.getByLabel('Model name', { exact: true }).fill('acme');
      await page.getByLabel('Base URL').fill(gateway.provider);
      await page.getByRole('button', { name: 'Test and add model' }).click();
      await page.getByRole('link', { name: 'Continue' }).waitFor();
      await page.goto('/console');
      await page.getByText('1 of 3 steps done').waitFor();
      await page.getByRole('link', { name: 'Create key' }).click();
      await page.locator('dialog').getByLabel('Name', { exact: true }).fill('first-app');
      await page.locator('dialog').getByRole('button', { name: 'Create key' }).click();
      const key = await page.getByRole('button', { name: 'Copy API key' }).getAttribute('data-copy');
      await page.goto('/console');
      await page.getByText('2 of 3 steps done').waitFor();
      const command = await page.locator('.setup [data-client=curl] pre:visible').innerText();
      assert.ok(command.startsWith(`curl ${gateway.url}/v1/chat/completions`), command);
      const env = { PATH: process.env.PATH, TOKLIGENCE_API_KEY: key };
      const { stdout } = await promisify(execFile)('sh', ['-c', command], { env });
      assert.equal(JSON.parse(stdout).choices.length, 1);
      // The page refreshes automatically.
      await page.locator('.setup').waitFor({ state: 'detached' });
      await page.locator('.tile-value', { hasText: /^1$/ }).first().waitFor();
    },
  },
  {
    name: 'task: see spend by team, with its budget, and export it',
    async run(page, gateway) {
      await page.goto('/console');
      await page.getByRole('link', { name: 'Usage & spend' }).click();
      await page.getByText('Spend per day by team').waitFor();
      const { sums } = await gateway.admin('GET', '/usage/summary?by=team');
      const totals = sums.find(group => group.name === 'research');
      const [, spend, budget] = await cells(page, 'research');
      assert.deepEqual([spend, budget], [`$${(totals.cost_nano_usd / 1e9).toFixed(2)}`, '$500.00']);
      await page.getByRole('link', { name: 'research', exact: true }).click();
      await page.getByText('Filtered by team research').waitFor();
      assert.equal((await cells(page, 'research-prod'))[1], spend);
      await page.click('.export summary');
      const download = page.waitForEvent('download');
      await page.getByRole('link', { name: /^CSV/ }).click();
      const csv = await readFile(await (await download).path(), 'utf8');
      assert.ok(csv.includes('research-prod') && !csv.includes('search-staging') && !csv.includes('support'), csv);
    },
  },
  {
    name: 'overview: the buttons resolve an open circuit breaker and an exhausted budget',
    gateway: 'private',
    async run(page, gateway) {
      const key = await causeIssues(gateway);
      await page.goto('/console?issues=all');
      await page.getByRole('button', { name: 'Reset circuit breaker' }).click();
      await page.getByRole('button', { name: 'Reset circuit breaker' }).waitFor({ state: 'detached' });
      await page.getByRole('button', { name: 'Add $50.00 until Monday' }).click();
      await gateway.waitFor('the request', async () => (await gateway.chat(key, 'claude-opus')).status === 200);
    },
  },
  {
    name: 'usage: finance closes a month',
    as: 'finance',
    gateway: 'private',
    async run(page) {
      await page.goto('/console/usage?tab=closing');
      await page.getByRole('link', { name: 'Close month' }).click();
      // Last month cannot be closed in the first hour of this month.
      const [month] = await page.getByRole('combobox', { name: 'Month' }).selectOption({ index: 1 });
      await page.getByRole('button', { name: 'Close month' }).click();
      await page.getByRole('dialog', { name: `Close month ${month}?` })
        .getByRole('button', { name: 'Close month' }).click();
      const name = new Date(`${month}-15`).toLocaleString('en-US', { month: 'long', year: 'numeric' });
      await page.getByRole('heading', { name: `Closed through ${name}` }).waitFor();
    },
  },
];
