// The views of invitations and budget requests. tests/agents/rollout.py completes the whole task.
async function requestBudget(gateway) {
  const key = await gateway.keyFor('member');
  await gateway.admin('PATCH', '/users/dev', { budget_usd: 20 });
  await gateway.chat(key, 'loopback');
  await gateway.admin('POST', '/quotas/user:dev/adjust', { quota: 'budget_nano_usd', delta: 16e9 });
  const body = JSON.stringify({ scope: 'user:dev', amount_nano_usd: 10e9, reason: 'Finishing the search migration' });
  await fetch(`${gateway.url}/api/v1/me/budget-requests`, { method: 'POST', headers: { Authorization: `Bearer ${key}` }, body });
}

async function invite(page) {
  await page.getByLabel('Email addresses').fill('kim@example.com\nlou@example.com');
  await page.getByLabel('Monthly budget').fill('20');
  await page.getByRole('button', { name: 'Create links' }).click();
  await page.getByRole('heading', { name: '2 links' }).waitFor();
}

async function openInvitation(page, { admin }) {
  const { invitations } = await admin('POST', '/invitations', { users: ['mia@example.com'], budget_usd: 20 });
  await page.goto(invitations[0].url);
}

export const pages = () => [
  { name: 'rollout-invite', path: '/users?dialog=invite' },
  { name: 'rollout-links', path: '/users?dialog=invite', gateway: 'empty', prepare: invite, only: 'light' },
  { name: 'rollout-join', path: '/users', gateway: 'empty', prepare: openInvitation, only: 'phone' },
  { name: 'rollout-home', path: '/me', as: 'member', gateway: 'empty', setUp: requestBudget },
  { name: 'rollout-form', path: '/me?dialog=budget:user:dev', as: 'member', only: 'light' },
  { name: 'rollout-requests', path: '/budget-requests', gateway: 'empty', setUp: requestBudget },
];
