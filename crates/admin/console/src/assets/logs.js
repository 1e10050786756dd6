// The filter bar, the live tail of Logs, and the button that reads captured content.

// An empty field is no filter, so it does not belong in the URL.
document.addEventListener('formdata', ({ target, formData }) => {
  if (!target.closest('.filters')) return;
  for (const [name, value] of [...formData]) if (!value) formData.delete(name);
}, true);

document.addEventListener('toggle', ({ target }) => {
  if (target.open && target.matches('.filter .menu')) target.querySelector('input:not([type=hidden])')?.focus();
}, true);

// A filter also accepts a name that is not suggested, so a failed lookup only leaves the list empty.
let suggestionLookup;
async function suggestNames(input, find) {
  suggestionLookup?.abort();
  const { signal } = suggestionLookup = new AbortController();
  const query = new URLSearchParams({ kind: input.dataset.suggest, find });
  const names = await fetch(`/console/suggestions?${query}`, { signal }).then(it => it.json()).catch(() => []);
  if (signal.aborted) return;
  input.form.querySelector('.picks').replaceChildren(...names.map(textContent => {
    const item = document.createElement('li');
    item.append(Object.assign(document.createElement('button'), { type: 'button', textContent }));
    return item;
  }));
}
on('focusin', '[data-suggest]', input => input.form.querySelector('.picks li') || suggestNames(input, ''));
on('input', '[data-suggest]', input => suggestNames(input, input.value));
on('click', '.filter .picks button', option => {
  option.form.querySelector('[data-suggest]').value = option.textContent;
  option.form.requestSubmit();
});
on('keydown', '.filter .menu[open], .log-export[open]', (menu, event) => {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (!step || !menu.querySelector('.picks')) return;
  event.preventDefault();
  const stops = [...menu.querySelectorAll('[data-suggest], .picks :is(a, button)')];
  stops[stops.indexOf(document.activeElement) + step]?.focus();
});

function stopLiveUpdates() {
  delete document.getElementById('live').dataset.live;
  watch();
}

// Pausing keeps the rows that are on the screen, which following the link would replace.
on('click', '#pause-tail', (pause, event) => {
  event.preventDefault();
  stopLiveUpdates();
  history.replaceState(null, '', pause.href);
  pause.hidden = true;
  const resume = document.getElementById('resume-tail');
  resume.hidden = false;
  resume.focus();
});

document.addEventListener('DOMContentLoaded', () => {
  const live = document.getElementById('live');
  if (!live) return;
  const rows = () => [...live.querySelectorAll('[data-request]')];
  let shown = new Set(rows().map(row => row.dataset.request));
  new MutationObserver(() => {
    if (live.querySelector('[data-final]')) stopLiveUpdates();
    for (const row of rows()) row.classList.toggle('arrived', !shown.has(row.dataset.request));
    shown = new Set(rows().map(row => row.dataset.request));
  }).observe(live, { childList: true });
});

on('submit', 'form.content-offer', async (form, event) => {
  event.preventDefault();
  const button = form.querySelector('button'), section = document.getElementById('conversation');
  if (button.hasAttribute('aria-busy')) return;
  button.setAttribute('aria-busy', 'true');
  const body = new URLSearchParams(new FormData(form));
  const html = await fetch(form.action, { method: 'POST', body }).then(it => it.text()).catch(() => '');
  const content = new DOMParser().parseFromString(html, 'text/html').getElementById('conversation');
  button.removeAttribute('aria-busy');
  if (!content) {
    form.querySelector('output').textContent = 'The content could not be loaded. Reload the page and try again.';
    return;
  }
  section.replaceChildren(...content.childNodes);
  section.focus({ preventScroll: true });
});
