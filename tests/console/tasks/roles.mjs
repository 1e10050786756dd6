// Opens every page and tab in each role's menu, and checks the actions and the data that the role sees.
import assert from 'node:assert/strict';

const EVERYTHING = [
  'Overview', 'Logs', 'Usage & spend', 'My usage', 'Models', 'MCP servers', 'Guardrails', 'Batches', 'Playground',
  'API keys', 'Teams', 'Users', 'Budget requests', 'Alerts', 'Audit log', 'Cluster',
];
const except = (list, ...removed) => list.filter(item => !removed.includes(item));
const ROOT_ACTIONS = ['Add model', 'Add server', 'Add destination', 'Download backup'];
const ACTIONS = ['Create team', 'Create user', 'Add guardrail', ...ROOT_ACTIONS];
// The names in seed.mjs that do not belong to the team `search`.
const OTHER_TEAMS = /support-(prod|staging)|research|chloe|ben@/;
const VIEWS = {
  admin: { menu: except(EVERYTHING, 'My usage'), actions: ACTIONS },
  operator: { menu: EVERYTHING, actions: except(ACTIONS, ...ROOT_ACTIONS) },
  auditor: { menu: except(EVERYTHING, 'Playground'), actions: [], isReadOnly: true },
  finance: { menu: ['Usage & spend', 'My usage'], actions: [], isReadOnly: true },
  lead: { menu: ['Logs', 'Usage & spend', 'My usage', 'MCP servers', 'Playground', 'API keys', 'Teams', 'Users',
    'Budget requests'], actions: ['Create user'], hasOneTeam: true },
  member: { menu: ['My usage', 'MCP servers', 'Playground'], actions: [], isReadOnly: true, hasOneTeam: true },
};

// Fetches and parses a page in the browser without rendering it, which is much faster than opening it.
function inspect(page, url) {
  return page.evaluate(async address => {
    const response = await fetch(address);
    const html = await response.text();
    const main = new DOMParser().parseFromString(html, 'text/html').querySelector('main');
    const all = (selector, read) => [...main.querySelectorAll(selector)].map(read);
    return {
      html,
      status: response.status,
      notices: all('#live > .trouble', notice => notice.textContent),
      tabs: all('.tabs a:not([aria-current])', tab => tab.getAttribute('href')),
      buttons: all('.button, button', button => button.textContent.trim()),
      calls: all('[name=_call]', input => input.value),
    };
  }, url);
}

async function checkView(page, { menu, actions, isReadOnly, hasOneTeam }) {
  await page.goto('/console');
  const links = page.locator('.sidebar-menu a');
  assert.deepEqual(await links.allInnerTexts(), menu);
  const buttons = new Set();
  const check = async url => {
    const found = await inspect(page, url);
    assert.deepEqual([url, found.status, found.notices], [url, 200, []]);
    if (hasOneTeam) assert.equal(found.html.match(OTHER_TEAMS)?.[0], undefined, `${url} shows another team.`);
    const changes = found.calls.filter(call => !/ \/me\/|^put \/usage\/closed$/.test(call));
    if (isReadOnly) assert.deepEqual([url, changes], [url, []]);
    found.buttons.forEach(button => buttons.add(button));
    return found.tabs;
  };
  for (const url of await links.evaluateAll(all => all.map(link => link.href))) {
    for (const tab of await check(url)) await check(tab);
  }
  assert.deepEqual(ACTIONS.filter(action => buttons.has(action)), actions);
  for (const path of hasOneTeam ? ['teams/support', 'keys/support-prod', 'users/ben', 'alerts', 'cluster'] : []) {
    const { status } = await inspect(page, `/console/${path}`);
    assert.ok([403, 404].includes(status), `${path} returned ${status}.`);
  }
}

export const interactions = Object.entries(VIEWS).map(([as, view]) => ({
  name: `role: ${as}`,
  as,
  run: page => checkView(page, view),
}));
