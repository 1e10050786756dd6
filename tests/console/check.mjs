// Captures each view in each variant. A view fails if it has an axe-core violation, is wider than its window, cuts off
// a cell, violates the content security policy, throws an error or requests another site. Then runs the interactions.
// gateway.mjs describes how to write a check.
import { mkdir, readdir, readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import axe from 'axe-core';
import { chromium } from 'playwright-core';
import { startGateway } from './gateway.mjs';
import { startProvider, startWebhook } from './mocks.mjs';

const { ASSETS, BIN, CHROMIUM, ONLY, OUT } = process.env;
const SOURCE = 'crates/admin/console/src';
const desktop = { viewport: { width: 1280, height: 900 } };
const VARIANTS = {
  light: { ...desktop, colorScheme: 'light' },
  dark: { ...desktop, colorScheme: 'dark' },
  phone: { viewport: { width: 390, height: 844 }, hasTouch: true, colorScheme: 'light' },
};

// Serves the style sheet and the script from the source files, so that editing them needs no build.
async function useSourceAssets(context) {
  const files = [...(await readFile(`${SOURCE}/assets.rs`, 'utf8')).matchAll(/include_str!\("(.+?)"\)/g)];
  for (const [name, contentType] of [['style.css', 'text/css'], ['console.js', 'text/javascript']]) {
    const paths = files.map(([, path]) => path).filter(path => path.endsWith(`.${name.split('.')[1]}`));
    const body = (await Promise.all(paths.map(path => readFile(`${SOURCE}/${path}`, 'utf8')))).join('');
    await context.route(`**/console/${name}*`, route => route.fulfill({ contentType, body }));
  }
}

async function signIn(context, gateway, as) {
  const form = { key: await gateway.keyFor(as) };
  await context.request.post('/console/sign-in', { form, headers: { Origin: gateway.url }, maxRedirects: 0 });
  if (!(await context.cookies()).length) throw new Error(`Signing in to the console as "${as}" failed.`);
}

// Runs a check in a new page, and adds what went wrong to `problems`. A failure leaves a screenshot.
async function runInPage(browser, gateway, { title, variant = 'light', as = 'admin', timezoneId, run }, problems) {
  const options = { ...VARIANTS[variant], timezoneId, baseURL: gateway.url, reducedMotion: 'reduce' };
  const context = await browser.newContext(options);
  try {
    if (ASSETS) await useSourceAssets(context);
    if (as !== 'visitor') await signIn(context, gateway, as);
    const page = await context.newPage();
    page.on('pageerror', error => problems.push(error.message));
    page.on('console', message => /Content.Security.Policy/.test(message.text()) && problems.push(message.text()));
    page.on('request', request => request.url().startsWith(gateway.url) || problems.push(request.url()));
    await run(page, gateway, problems).catch(async error => {
      const path = `${OUT}/failed-${title.replaceAll(/\W+/g, '-').slice(0, 80)}.png`;
      problems.push(error.message, error.stack.match(/[\w/]+\.mjs:\d+/)?.[0], `See ${path}.`);
      await page.screenshot({ path, caret: 'initial' });
    });
  } finally {
    // Chromium sometimes never confirms the close, and Playwright has no timeout for it.
    await Promise.race([context.close(), sleep(30_000, undefined, { ref: false })]);
  }
}

// Runs in the page. An element of one pixel is text for screen readers.
function cutOffCells() {
  const isCut = element => element.clientWidth > 1 && getComputedStyle(element).overflow !== 'visible'
    && (element.scrollWidth > element.clientWidth + 1 || element.scrollHeight > element.clientHeight + 1);
  const cells = [...document.querySelectorAll('th, td, :is(th, td) :not(pre, input, select, svg)')];
  return cells.filter(isCut).map(cell => cell.textContent.trim()).filter(Boolean);
}

async function capture(page, gateway, view, file, problems) {
  await view.setUp?.(gateway);
  const response = await page.goto(`/console${view.path}`);
  if (response.status() !== (view.status ?? 200)) problems.push(`The status is ${response.status()}.`);
  await view.prepare?.(page, gateway);
  const isCovered = await page.locator('dialog:modal, :popover-open').count() > 0;
  if (!isCovered) await page.evaluate(() => scrollTo(0, 0));
  // Hiding the caret would need an inline style.
  await page.screenshot({ path: file, fullPage: !isCovered && !view.isCropped, caret: 'initial' });
  const excess = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  if (excess > 0) problems.push(`The page is ${excess} px wider than the window.`);
  const isClipped = element => element.clientWidth > 0 && element.scrollWidth > element.clientWidth;
  for (const element of await page.locator('nav, .wide').all()) {
    if (await element.evaluate(isClipped)) problems.push('A table or the menu is wider than its container.');
  }
  if (page.viewportSize().width === desktop.viewport.width) {
    problems.push(...(await page.evaluate(cutOffCells)).slice(0, 3).map(text => `A cell is cut off: ${text}`));
  }
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate(() => axe.run({ preload: false, resultTypes: ['violations'] }));
  for (const { id, help, nodes } of violations) {
    problems.push(`${id}: ${help} (${nodes.slice(0, 3).map(node => node.target).join('; ')})`);
  }
}

// Returns the checks of one file. A page's path can depend on the sample, which exists only once its gateway runs.
function checksIn({ pages = () => [], interactions = [] }) {
  const captures = pages({}).flatMap((view, index) => (view.only ? [view.only] : Object.keys(VARIANTS)).map(variant => {
    const title = `${view.name}-${variant}`;
    const run = (page, gateway, problems) => {
      return capture(page, gateway, pages(gateway.sample)[index], `${OUT}/${title}.png`, problems);
    };
    return { ...view, title, variant, run };
  }));
  return [...captures, ...interactions.map(check => ({ ...check, title: `interaction: ${check.name}` }))];
}

async function selectedChecks() {
  const tasks = (await readdir(new URL('tasks', import.meta.url))).sort().map(name => `./tasks/${name}`);
  const modules = await Promise.all(['./pages.mjs', './interactions.mjs', ...tasks].map(file => import(file)));
  return modules.flatMap(checksIn).filter(({ title }) => new RegExp(ONLY ?? '').test(title));
}

// Returns the number of checks that passed. A shared gateway starts when the first check needs it.
async function runAll(browser, mocks, checks) {
  const shared = {};
  let passed = 0;
  for (const check of checks) {
    const type = check.gateway ?? 'seeded';
    const isShared = type === 'seeded' || type === 'demo';
    const problems = [];
    const started = performance.now();
    try {
      await Promise.all([mocks.upstream.reset(), mocks.webhook.reset()]);
      const start = () => startGateway(BIN, type, mocks);
      const gateway = await (isShared ? shared[type] ??= start() : start());
      await runInPage(browser, gateway, check, problems).finally(() => isShared || gateway.stop());
    } catch (error) {
      problems.push(error.message);
    }
    const seconds = ((performance.now() - started) / 1000).toFixed(1);
    console.log([`${problems.length ? 'FAIL' : 'ok  '} ${check.title} (${seconds} s)`, ...problems].join('\n       '));
    if (!problems.length) passed += 1;
  }
  await Promise.allSettled(Object.values(shared).map(async gateway => (await gateway).stop()));
  return passed;
}

const checks = await selectedChecks();
if (!checks.length) throw new Error(`No check matches ONLY=${ONLY}.`);
await mkdir(OUT, { recursive: true });
// Exiting stops the programs that are still running.
process.once('SIGTERM', () => process.exit(143));
const args = ['--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update'];
const [browser, upstream, webhook] = await Promise.all([
  chromium.launch({ executablePath: CHROMIUM, args }), startProvider(BIN), startWebhook(),
]);
const passed = await runAll(browser, { upstream, webhook }, checks);
await Promise.all([browser.close(), upstream.stop(), webhook.stop()]);
console.log(`${passed} of ${checks.length} checks passed. The screenshots are in ${OUT}.`);
process.exitCode = passed === checks.length ? 0 : 1;
