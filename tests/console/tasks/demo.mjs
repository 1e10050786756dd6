// Checks what an evaluator sees in `gatewayd dev --demo`.
import assert from 'node:assert/strict';

export const interactions = [
  {
    name: 'every page of a demo is labeled as sample data',
    gateway: 'demo',
    async run(page) {
      await page.goto('/console');
      const paths = await page.locator('.sidebar-menu a').evaluateAll(links => links.map(link => link.pathname));
      assert.ok(paths.length > 10);
      for (const path of [...paths, '/console/keys/no-such-key']) {
        await page.goto(path);
        assert.ok(await page.locator('.sample-data').getByText('Sample data').isVisible(), path);
      }
    },
  },
  {
    name: 'a demo fills every page',
    gateway: 'demo',
    async run(page) {
      const paths = ['logs', 'logs?tab=sessions', 'usage', 'models', 'mcp', 'guardrails', 'batches', 'keys', 'teams', 'users'];
      for (const path of [...paths, 'alerts?tab=rules', 'alerts?tab=destinations', 'audit', 'cluster']) {
        await page.goto(`/console/${path}`);
        assert.ok(await page.locator('main tbody tr').count() > 0, path);
      }
    },
  },
  {
    name: 'the models of a demo respond without a provider',
    gateway: 'demo',
    async run(_page, gateway) {
      const { key } = await gateway.admin('POST', '/keys', { name: 'evaluator' });
      const { status, text } = await gateway.chat(key, 'gemini-3.5-flash-lite');
      assert.equal(status, 200);
      assert.match(text, /gemini-3\.5-flash-lite is simulated on your machine/);
    },
  },
];
