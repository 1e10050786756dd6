// The views and tasks of API keys, teams, users and My usage.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

const dialog = page => page.locator('dialog:modal').last();
const press = (scope, name) => scope.getByRole('button', { name, exact: true }).click();
const follow = (scope, name) => scope.getByRole('link', { name, exact: true }).first().click();
const secret = page => page.locator('.secret code').innerText();

function setLimit(label, value, expected) {
  return async page => {
    await dialog(page).getByLabel(label).fill(value);
    await page.waitForSelector(expected);
  };
}

// Runs the curl sample as a user would after pasting it, and returns the response.
async function runSample(page, gateway) {
  const sample = await page.getByLabel('Copy curl sample').getAttribute('data-copy');
  assert.ok(sample.startsWith(`curl ${gateway.url}/v1/chat/completions `), sample);
  return JSON.parse((await promisify(execFile)('sh', ['-c', sample])).stdout);
}

let created = 0;
export const pages = () => [
  { name: 'key-limits', path: '/keys/search-prod?tab=limits' },
  { name: 'key-settings', path: '/keys/search-prod?tab=settings' },
  { name: 'key-edit', path: '/keys/search-prod?tab=settings&dialog=edit' },
  { name: 'key-rotate', path: '/keys/search-prod?tab=limits&dialog=rotate' },
  { name: 'team-keys', path: '/teams/search?tab=keys' },
  {
    name: 'preview',
    path: '/teams/search?tab=limits&dialog=limits',
    prepare: setLimit('Requests per minute', '1', '.preview-keys'),
  },
  {
    name: 'field-error',
    path: '/keys/search-prod?tab=limits&dialog=limits',
    async prepare(page) {
      await dialog(page).getByLabel('Requests per minute').fill('many');
      await page.keyboard.press('Enter');
      await page.waitForSelector('[aria-invalid]');
    },
  },
  {
    name: 'confirmation',
    path: '/teams/search?tab=settings',
    async prepare(page) {
      await press(page, 'Delete team');
      await page.getByRole('heading', { name: 'Delete team search?' }).waitFor();
    },
  },
  {
    name: 'new-key',
    path: '/keys?dialog=create',
    async prepare(page) {
      await page.keyboard.type(`checkout-${++created}\n`);
      await secret(page);
    },
  },
];

export const interactions = [
  {
    name: 'task: create a team with a monthly budget, and a key',
    async run(page, gateway) {
      await page.goto('/console/teams');
      await follow(page, 'Create team');
      await dialog(page).getByLabel('Name').fill('growth');
      await dialog(page).getByLabel('Monthly budget').fill('250');
      await press(dialog(page), 'Create team');
      await follow(page, 'growth');
      await follow(page, 'Create key');
      assert.equal(await dialog(page).getByLabel('Team').inputValue(), 'growth');
      await dialog(page).getByLabel('Name').fill('growth-app');
      await dialog(page).getByText('Advanced settings').click();
      await dialog(page).getByLabel('gemini-pro').check();
      await press(dialog(page), 'Create key');
      const response = await runSample(page, gateway);
      assert.deepEqual([response.model, response.choices?.length], ['gemini-pro', 1], JSON.stringify(response));
      await press(dialog(page), 'Python');
      assert.ok((await page.locator('[data-client]:visible').innerText()).includes(`base_url="${gateway.url}/v1"`));
      await follow(dialog(page), 'Done');
      await follow(page.locator('.tabs'), 'Limits');
      const row = await page.locator('tr', { hasText: 'Monthly budget' }).innerText();
      assert.match(row, /Team growth[^]*\$250\.00/);
    },
  },
  {
    name: 'task: set RPM and TPM',
    async run(page, { admin, chat }) {
      const { key } = await admin('POST', '/keys', { name: 'crawler' });
      for (let index = 0; index < 12; index++) await chat(key, 'gpt-6-sol');
      await page.goto('/console/keys/crawler?tab=limits');
      await follow(page, 'Edit limits');
      await dialog(page).getByLabel('Requests per minute').fill('2');
      await dialog(page).getByLabel('Tokens per minute', { exact: true }).fill('50,000');
      await dialog(page).getByText(/\d+ more requests rejected/).waitFor();
      assert.deepEqual(await page.locator('.preview-keys li > strong').allInnerTexts(), ['crawler']);
      assert.equal((await admin('GET', '/keys/crawler')).rpm, 0);

      // Saving does not wait for a preview that never arrives.
      await page.route('**/console/preview', () => {});
      await dialog(page).getByLabel('Requests per minute').fill('3');
      await page.locator('.preview progress').waitFor();
      await press(dialog(page), 'Save');
      await page.locator('tr', { hasText: '50,000' }).waitFor();
      const { rpm, tpm } = await admin('GET', '/keys/crawler');
      assert.deepEqual([rpm, tpm], [3, 50_000]);
    },
  },
  {
    name: 'task: rotate a key',
    async run(page, gateway) {
      const secrets = [(await gateway.admin('POST', '/keys', { name: 'billing' })).key];
      const statuses = () => Promise.all(secrets.map(async key => (await gateway.chat(key, 'gpt-6-sol')).status));
      await page.goto('/console/keys/billing');
      for (const [overlap, expected] of [['In 1 hour', [200, 200]], ['Immediately', [401, 401, 200]]]) {
        await follow(page, 'Rotate key');
        await dialog(page).getByLabel('The current secret expires').selectOption(overlap);
        await press(dialog(page), 'Rotate key');
        secrets.push(await secret(page));
        assert.equal((await runSample(page, gateway)).choices.length, 1);
        await gateway.waitFor(`the statuses ${expected}`, async () => `${await statuses()}` === `${expected}`);
        await Promise.all([page.waitForEvent('load'), follow(dialog(page), 'Done')]);
      }
    },
  },
  {
    name: 'a picker suggests names beyond its first page',
    gateway: 'empty',
    async run(page, { admin }) {
      await admin('PUT', '/users', { users: Array.from({ length: 600 }, (_, index) => ({ name: `user-${index}` })) });
      await page.goto('/console/keys?dialog=create');
      await dialog(page).getByLabel('User').fill('r-599');
      await page.locator('datalist option[value=user-599]').waitFor({ state: 'attached' });
    },
  },
  {
    name: 'a subteam is created below a parent and shows its budget',
    async run(page, { admin }) {
      await admin('POST', '/teams', { name: 'division', budget_usd: 777 });
      await page.goto('/console/teams?dialog=create');
      await dialog(page).getByLabel('Name').fill('squad');
      await dialog(page).getByLabel('Parent team').fill('division');
      await Promise.all([page.waitForEvent('load'), press(dialog(page), 'Create team')]);
      await page.goto('/console/teams/division?tab=subteams');
      await follow(page.locator('.access-list'), 'squad');
      await page.getByRole('heading', { name: 'squad' }).waitFor();
      await follow(page.locator('.tabs'), 'Limits');
      await page.getByRole('row').filter({ hasText: 'Team division' }).filter({ hasText: '$777.00' }).waitFor();
    },
  },
  {
    name: 'the dialogs of a key change its settings, schedule and budgets',
    async run(page, { admin }) {
      await admin('POST', '/keys', { name: 'nightly', budget_usd: 20, expires_in_s: 600 });
      const submit = label => Promise.all([page.waitForEvent('load'), press(dialog(page), label)]);
      await page.goto('/console/keys/nightly?tab=settings&dialog=edit');
      await dialog(page).getByLabel('Name').fill('nightly-sync');
      await dialog(page).getByLabel('Team').fill('support');
      await dialog(page).getByLabel('Other model or pattern').fill('gpt-*');
      await dialog(page).getByLabel('Expires').selectOption('Never');
      await submit('Save');
      const key = await admin('GET', '/keys/nightly-sync');
      assert.deepEqual([key.team, key.models, key.expires_at], ['support', ['gpt-*'], null]);
      await follow(page, 'Enable cache');
      await submit('Enable cache');
      await page.getByRole('button', { name: 'Clear cache' }).waitFor();

      await follow(page.locator('.tabs'), 'Limits');
      await follow(page, 'Increase budget');
      await dialog(page).getByLabel('Increase ($)').fill('5');
      await submit('Increase budget');
      await page.getByText('Includes $5.00 until').waitFor();
      await follow(page, 'Set model budget');
      await dialog(page).getByLabel('Models').fill('gpt-6-sol');
      await dialog(page).getByLabel('Monthly budget').fill('2');
      await submit('Save');
      await page.getByText('Monthly budget for gpt-6-sol').waitFor();
      await follow(page, 'Add schedule');
      await dialog(page).getByLabel('Days').selectOption('Saturday and Sunday');
      await dialog(page).getByLabel('Requests per minute').fill('900');
      await submit('Add schedule');
      await page.getByText('Requests per minute: 900').waitFor();
      await press(page, 'Delete schedule');
      await submit('Delete schedule');
      await page.getByText('No schedules').waitFor();
    },
  },
];
