// Captures each view in each variant. A view fails if it has an axe-core violation, is wider than its window, violates
// the content security policy, throws an error or requests another site.
import { mkdir, readFile } from 'node:fs/promises';
import axe from 'axe-core';
import { chromium } from 'playwright-core';
import { seed, withGateway } from './gateway.mjs';
import { interactions } from './interactions.mjs';
import { pages } from './pages.mjs';

const { ASSETS, BIN, CHROMIUM, ONLY, OUT } = process.env;
const SOURCE = 'crates/admin/console/src';
const desktop = { viewport: { width: 1440, height: 900 } };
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

async function signIn(browser, url, key) {
  const context = await browser.newContext();
  await context.request.post(`${url}/console/sign-in`, { form: { key }, headers: { Origin: url } });
  const state = await context.storageState();
  await context.close();
  if (!state.cookies.length) throw new Error('Signing in to the console failed.');
  return state;
}

// Runs `use` with a new page, prints the problems that occurred, and returns whether there were none.
async function check(browser, title, options, use) {
  const context = await browser.newContext({ ...options, reducedMotion: 'reduce' });
  if (ASSETS) await useSourceAssets(context);
  const page = await context.newPage();
  const problems = [];
  page.on('pageerror', error => problems.push(error.message));
  page.on('console', message => /Content.Security.Policy/.test(message.text()) && problems.push(message.text()));
  page.on('request', request => request.url().startsWith(options.baseURL) || problems.push(request.url()));
  await use(page, problems).catch(error => problems.push(error.message));
  await context.close();
  console.log([`${problems.length ? 'FAIL' : 'ok  '} ${title}`, ...problems].join('\n       '));
  return problems.length === 0;
}

async function capture(page, view, file, problems) {
  const response = await page.goto(`/console${view.path}`);
  if (response.status() !== (view.status ?? 200)) problems.push(`The status is ${response.status()}.`);
  await view.prepare?.(page);
  const isCovered = await page.locator('dialog:modal, :popover-open').count() > 0;
  if (!isCovered) await page.evaluate(() => scrollTo(0, 0));
  // Hiding the caret would need an inline style.
  await page.screenshot({ path: file, fullPage: !isCovered, caret: 'initial' });
  const excess = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  if (excess > 0) problems.push(`The page is ${excess} px wider than the window.`);
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate(() => axe.run({ preload: false, resultTypes: ['violations'] }));
  for (const { id, help, nodes } of violations) {
    problems.push(`${id}: ${help} (${nodes.slice(0, 3).map(node => node.target).join('; ')})`);
  }
}

async function checkAll(browser, gateway) {
  const sample = await seed(gateway);
  const sessions = {
    admin: await signIn(browser, gateway.url, gateway.adminKey),
    lead: await signIn(browser, gateway.url, sample.leadKey),
  };
  const options = (variant, user = 'admin') => ({
    ...VARIANTS[variant], baseURL: gateway.url, storageState: sessions[user],
  });
  const isSelected = title => new RegExp(ONLY ?? '').test(title);
  const results = [];
  for (const view of pages(sample)) {
    for (const variant of view.only ? [view.only] : Object.keys(VARIANTS)) {
      const title = `${view.name}-${variant}`;
      const use = (page, problems) => capture(page, view, `${OUT}/${title}.png`, problems);
      if (isSelected(title)) results.push(await check(browser, title, options(variant, view.as), use));
    }
  }
  for (const { name, variant = 'light', run } of interactions) {
    const title = `interaction: ${name}`;
    if (isSelected(title)) results.push(await check(browser, title, options(variant), page => run(page, gateway)));
  }
  return results;
}

await mkdir(OUT, { recursive: true });
const args = ['--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update'];
const browser = await chromium.launch({ executablePath: CHROMIUM, args });
const results = await withGateway(BIN, gateway => checkAll(browser, gateway)).finally(() => browser.close());
const passed = results.filter(Boolean).length;
console.log(`${passed} of ${results.length} checks passed. The screenshots are in ${OUT}.`);
process.exitCode = passed > 0 && passed === results.length ? 0 : 1;
