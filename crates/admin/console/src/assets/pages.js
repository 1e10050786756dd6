// Refreshes pages, shows times in the gateway's time zone, and calls models from the playground.
const main = () => document.getElementById('main');

// A browser that does not know the zone shows UTC.
function format(options) {
  try { return new Intl.DateTimeFormat('en-US', { ...options, timeZone: main()?.dataset.timeZone ?? 'UTC' }); }
  catch { return new Intl.DateTimeFormat('en-US', { ...options, timeZone: 'UTC' }); }
}

// Shows times as `2027-01-01 14:59:20 UTC` in every locale. Today's times omit the date.
function formatTimes(root) {
  const clock = { hour: '2-digit', minute: '2-digit', second: '2-digit', hourCycle: 'h23', timeZoneName: 'short' };
  const date = format({ year: 'numeric', month: '2-digit', day: '2-digit' }), time = format(clock);
  const day = when => date.format(when).replace(/(\d+)\/(\d+)\/(\d+)/, '$3-$1-$2');
  for (const at of root.querySelectorAll('time')) {
    const when = new Date(at.dateTime);
    if (isNaN(when)) continue;
    const today = day(when) === day(new Date());
    at.title = at.dateTime;
    at.textContent = today ? time.format(when) : `${day(when)} ${time.format(when)}`;
  }
}

// The live section refreshes while the page is visible, except when the user is interacting with it.
let source, next, away;
function watch() {
  clearTimeout(next);
  source?.close();
  const live = document.getElementById('live'), every = live?.dataset.live * 1000;
  if (!every || document.hidden) return;
  // The content was just loaded, so wait one interval.
  next = setTimeout(() => listen(live, every), every);
}

function listen(live, every) {
  const lost = document.getElementById('lost');
  source = new EventSource(location.href);
  source.onopen = () => { clearTimeout(away); away = undefined; lost.hidden = true; };
  source.onerror = async () => {
    // Every refresh ends with an error event, after which the browser reconnects automatically.
    away ??= setTimeout(() => { lost.hidden = false; }, every + 4000);
    if (source.readyState !== EventSource.CLOSED) return;
    const answer = await fetch(location.href).catch(() => undefined);
    if (answer?.status === 401) location.reload(); else watch();
  };
  source.onmessage = event => {
    const at = document.activeElement;
    const isTyping = live.contains(at) && at.matches('input, select, textarea');
    if (isTyping || live.querySelector('.menu[open], [aria-busy]')) return;
    const place = live.contains(at) ? [...live.querySelectorAll('a, button, .bucket')].indexOf(at) : -1;
    live.innerHTML = JSON.parse(event.data);
    formatTimes(live);
    if (place >= 0) live.querySelectorAll('a, button, .bucket')[place]?.focus();
  };
}
document.addEventListener('visibilitychange', watch);

on('submit', '#play', (form, event) => { event.preventDefault(); play(form); });

async function play(form) {
  const answer = document.getElementById('answer'), button = form.querySelector('button');
  const body = { model: form.model.value, messages: [{ role: 'user', content: form.prompt.value }], stream: true };
  answer.textContent = '';
  button.disabled = true;
  try {
    const said = await fetch('/v1/chat/completions', {
      method: 'POST', body: JSON.stringify(body),
      headers: { 'Content-Type': 'application/json', Authorization: `Bearer ${form.key.value.trim()}` },
    });
    if (!said.ok) { answer.textContent = (await said.json()).error?.message ?? said.status; return; }
    const reader = said.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ''; ;) {
      const { value, done } = await reader.read();
      if (done) break;
      const lines = (rest + value).split('\n');
      rest = lines.pop();
      for (const line of lines) {
        if (!line.startsWith('data: {')) continue;
        const part = JSON.parse(line.slice(6));
        answer.textContent += part.choices?.[0]?.delta?.content ?? part.error?.message ?? '';
      }
    }
  } catch (error) { answer.textContent += ` (interrupted: ${error.message})`; }
  finally { button.disabled = false; }
}

function code() {
  const form = document.getElementById('play');
  if (!form) return;
  const url = `${location.origin}/v1`, quoted = JSON.stringify;
  const body = { model: form.model.value, messages: [{ role: 'user', content: form.prompt.value }] };
  const shell = quoted(body).replaceAll("'", "'\\''");
  document.getElementById('curl').textContent =
    `curl ${url}/chat/completions -H "Authorization: Bearer $KEY" -H 'Content-Type: application/json' -d '${shell}'`;
  document.getElementById('python').textContent =
    `import os\nfrom openai import OpenAI\n\nclient = OpenAI(base_url=${quoted(url)}, api_key=os.environ["KEY"])\n` +
    `answer = client.chat.completions.create(model=${quoted(body.model)}, messages=${quoted(body.messages)})\nprint(answer.choices[0].message.content)`;
  document.getElementById('javascript').textContent =
    `import OpenAI from 'openai';\n\nconst client = new OpenAI({ baseURL: ${quoted(url)}, apiKey: process.env.KEY });\n` +
    `const answer = await client.chat.completions.create(${quoted(body)});\nconsole.log(answer.choices[0].message.content);`;
}
document.addEventListener('input', code);

document.addEventListener('DOMContentLoaded', () => {
  formatTimes(document);
  watch();
  code();
});
