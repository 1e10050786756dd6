// Tests of the components' behavior. Each test gets a page in its `variant`, signed in with the admin key.
import assert from 'node:assert/strict';

const focused = (page, attribute) => page.locator(':focus').getAttribute(attribute);

export const interactions = [
  {
    name: 'a chart is one tab stop, and the arrow keys select a bucket that links to its requests',
    async run(page) {
      await page.goto('/console/components');
      await page.locator('.tile a').last().focus();
      await page.keyboard.press('Tab');
      await page.keyboard.press('Home');
      await page.keyboard.press('ArrowRight');
      const second = page.locator('.bucket').nth(1);
      assert.equal(await focused(page, 'href'), await second.getAttribute('href'));
      assert.match(await page.locator('.tooltip:visible').innerText(), /Succeeded\s+[\d,]+/);
      await page.keyboard.press('Tab');
      assert.match(await page.locator('.tooltip:visible').innerText(), /p50/);
      await page.keyboard.press('Enter');
      await page.waitForURL(/\/console\/logs\?from=.+&to=/);
      assert.equal(await page.locator('.trouble').count(), 0);
    },
  },
  {
    name: 'the first tap on a chart shows the values, and the second follows the link',
    variant: 'phone',
    async run(page) {
      await page.goto('/console/components?range=7d');
      await page.locator('.bucket').nth(5).tap();
      assert.equal(await page.locator('.tooltip:visible').count(), 1);
      await page.locator('.bucket').nth(5).tap();
      await page.waitForURL(/\/console\/logs/);
    },
  },
  {
    name: 'a table keeps its search, order and page in the URL',
    async run(page) {
      await page.goto('/console/components?tab=tables');
      await page.getByRole('link', { name: 'Name' }).click();
      await page.getByRole('link', { name: 'Next' }).click();
      await page.waitForURL(/page=2&sort=name&tab=tables/);
      await page.getByLabel('Search sample keys').fill('platform');
      await page.keyboard.press('Enter');
      await page.getByText('1–15 of 15').waitFor();
      assert.equal(await page.locator('td').first().innerText(), 'platform-03');
    },
  },
  {
    name: 'a custom time range applies to every tab',
    async run(page) {
      await page.goto('/console/components');
      await page.click('.time-range summary');
      await page.getByLabel('From', { exact: true }).fill('2026-03-01T00:00');
      await page.getByLabel('To', { exact: true }).fill('2026-03-01T12:00');
      await page.keyboard.press('Enter');
      await page.waitForURL(/from=2026-03-01/);
      assert.equal(await page.locator('.chart').first().locator('.bucket').count(), 48);
      await page.getByRole('link', { name: 'Elements' }).click();
      await page.waitForURL(/tab=elements/);
      await page.getByText('Mar 1, 00:00 to Mar 1, 12:00').waitFor();
    },
  },
  {
    name: 'Escape closes a dialog, restores the URL and returns the focus',
    async run(page) {
      await page.goto('/console/keys?find=search&dialog=create');
      assert.equal(await focused(page, 'name'), 'name');
      await page.keyboard.press('Escape');
      await page.waitForURL(/\/console\/keys\?find=search$/);
      assert.equal(await focused(page, 'data-opens'), 'create');
    },
  },
  {
    name: 'saving an unchanged form closes the dialog',
    async run(page) {
      await page.goto('/console/teams/search?dialog=edit');
      await page.keyboard.press('Enter');
      await page.waitForURL(/\/console\/teams\/[0-9a-f]{32}$/);
    },
  },
  {
    name: 'canceling a confirmation returns to the page and changes nothing',
    async run(page, { admin }) {
      await page.goto('/console/keys/search-prod?tab=settings');
      await page.getByRole('button', { name: 'Revoke key' }).click();
      await page.locator('.door').getByText('Cancel').click();
      await page.locator('.door').waitFor({ state: 'detached' });
      assert.equal(await page.locator(':focus').innerText(), 'Revoke key');
      assert.equal((await admin('GET', '/keys/search-prod')).revoked_at, null);
    },
  },
  {
    name: 'a new key can be copied, with and without the Clipboard API',
    async run(page, { url }) {
      await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
      for (const name of ['with-clipboard', 'without-clipboard']) {
        await page.goto('/console/keys?dialog=create');
        await page.keyboard.type(`${name}\n`);
        const secret = await page.locator('.secret code').innerText();
        await page.evaluate(isRemoved => {
          window.clipboard = navigator.clipboard;
          if (isRemoved) Object.defineProperty(navigator, 'clipboard', { value: undefined });
        }, name === 'without-clipboard');
        await page.getByLabel('Copy API key').click();
        await page.waitForSelector('[data-copied]');
        assert.equal(await page.evaluate(() => window.clipboard.readText()), secret);
        assert.ok((await fetch(`${url}/v1/models`, { headers: { Authorization: `Bearer ${secret}` } })).ok);
        await page.keyboard.press('Escape');
        await page.getByRole('heading', { name }).filter({ hasNotText: 'API key for' }).waitFor();
      }
    },
  },
  {
    name: 'the selected theme overrides the system theme on later pages',
    async run(page) {
      await page.goto('/console/keys');
      await page.getByLabel('Dark theme').click();
      await page.goto('/console/teams');
      assert.equal(await page.evaluate(() => getComputedStyle(document.documentElement).colorScheme), 'dark');
    },
  },
  {
    name: 'the phone menu opens, closes and navigates',
    variant: 'phone',
    async run(page) {
      await page.goto('/');
      const link = page.getByRole('link', { name: 'Teams', exact: true });
      assert.equal(await link.isVisible(), false);
      await page.getByLabel('Open menu').tap();
      await page.keyboard.press('Escape');
      assert.equal(await focused(page, 'aria-label'), 'Open menu');
      await page.keyboard.press('Enter');
      await link.tap();
      await page.waitForURL(/\/console\/teams$/);
    },
  },
];
