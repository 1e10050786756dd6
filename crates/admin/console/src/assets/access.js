
// The limit preview, the suggestions of pickers, and code samples.

// Runs `load` for an element once its input has paused, and cancels the previous load for that element.
const pendingLoads = new WeakMap();
function loadAfterPause(element, delay, load) {
  pendingLoads.get(element)?.abort();
  const controller = new AbortController();
  pendingLoads.set(element, controller);
  setTimeout(() => { if (!controller.signal.aborted) load(controller.signal); }, delay);
}

on('input', '.with-preview', fields => {
  const form = fields.closest('form'), panel = fields.querySelector('.preview');
  const result = panel.querySelector('.preview-result'), progress = panel.querySelector('progress');
  progress.hidden = false;
  loadAfterPause(panel, 400, async signal => {
    try {
      const body = new URLSearchParams(new FormData(form));
      const response = await fetch('/console/preview', { method: 'POST', body, signal });
      if (!response.ok) throw new Error(response.statusText);
      result.innerHTML = await response.text();
      formatTimes(result);
    } catch {
      if (signal.aborted) return;
      result.textContent = 'The preview is unavailable right now, but you can still save.';
    }
    progress.hidden = true;
  });
});

on('input', 'input[list]:is([name=key], [name=user], [name=team], [name=parent])', input => {
  loadAfterPause(input, 150, async signal => {
    const query = new URLSearchParams({ kind: input.name === 'parent' ? 'team' : input.name, find: input.value });
    // Without suggestions, the field still accepts a typed name.
    const names = await fetch(`/console/suggestions?${query}`, { signal }).then(reply => reply.json()).catch(() => {});
    if (names) input.list.replaceChildren(...names.map(name => new Option('', name)));
  });
});

// Shows the parts of a setup that belong to the chosen client or shell.
function chooseSample(button) {
  const samples = button.closest('code-samples'), group = button.dataset.choice;
  for (const other of button.parentElement.children) other.setAttribute('aria-pressed', other === button);
  for (const part of samples.querySelectorAll(`[data-${group}]`)) part.hidden = part.dataset[group] !== button.value;
}
on('click', 'code-samples [data-choice]', chooseSample);

// A custom element runs its callback in a page and in a dialog that is added later.
document.addEventListener('DOMContentLoaded', () => customElements.define('code-samples', class extends HTMLElement {
  connectedCallback() {
    for (const block of this.querySelectorAll('.code-block')) {
      const code = block.querySelector('code');
      code.textContent = code.textContent.replaceAll(this.dataset.origin, location.origin);
      block.querySelector('[data-copy]').dataset.copy = code.textContent;
    }
    const windows = this.querySelector('[data-choice][value=Windows]');
    if (windows && navigator.userAgent.includes('Windows')) chooseSample(windows);
  }
}));
