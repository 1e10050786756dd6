// The views to capture. `path` follows `/console`, `as` selects the user, and `prepare` runs before the screenshot.
export const pages = sample => [
  { name: 'sign-in', path: '', as: 'visitor', status: 401 },
  { name: 'overview', path: '' },
  { name: 'logs', path: '/logs' },
  { name: 'request', path: `/logs/${sample.served}` },
  { name: 'rejected-request', path: `/logs/${sample.rejected}` },
  { name: 'recommendations', path: '/logs/recommendations' },
  { name: 'impact', path: '/logs/impact?limit=key:research-prod&from=1h+ago' },
  { name: 'usage', path: '/usage?by=day' },
  { name: 'my-usage', path: '/me', as: 'lead' },
  { name: 'models', path: '/models' },
  { name: 'model', path: '/models/gpt-5' },
  { name: 'guardrails', path: '/guardrails' },
  { name: 'batches', path: '/batches' },
  { name: 'playground', path: '/playground' },
  { name: 'keys', path: '/keys' },
  { name: 'create-key', path: '/keys?dialog=create' },
  { name: 'key', path: '/keys/search-prod' },
  { name: 'teams', path: '/teams' },
  { name: 'team', path: '/teams/search' },
  { name: 'users', path: '/users' },
  { name: 'user', path: '/users/ann' },
  { name: 'audit', path: '/audit' },
  { name: 'limit-history', path: '/audit/limits' },
  { name: 'cluster', path: '/cluster' },
  { name: 'search', path: '/search?q=search' },
  { name: 'device', path: '/device', as: 'lead' },
  { name: 'not-found', path: '/nothing', status: 404 },
  { name: 'components-charts', path: '/components', prepare: page => page.locator('.bucket').nth(12).focus() },
  { name: 'components-tables', path: '/components?tab=tables&sort=-spend' },
  { name: 'components-elements', path: '/components?tab=elements', prepare: page => page.click('.time-range summary') },
  { name: 'components-dialog', path: '/components?tab=elements&dialog=edit' },
  { name: 'field-error', path: '/keys/search-prod?dialog=edit', prepare: save('many', '[aria-invalid]') },
  { name: 'preview', path: '/keys/search-prod?dialog=edit', prepare: save('1', '.door') },
  { name: 'menu', path: '/keys', only: 'phone', prepare: page => page.getByLabel('Open menu').click() },
];

function save(requestsPerMinute, expected) {
  return async page => {
    await page.locator('dialog').getByLabel('Requests per minute').fill(requestsPerMinute);
    await page.keyboard.press('Enter');
    await page.waitForSelector(expected);
  };
}
