// The page's language: the user's choice, or else the browser's.

const preferred = localStorage.getItem('language') ?? navigator.languages.find(tag => /^(en|zh)\b/.test(tag));
export const chinese = preferred?.startsWith('zh') ?? false;

/** @type {unknown} */
const loaded = chinese ? await fetch('zh.json').then(response => response.json()) : {};
const catalog = new Map(Object.entries(/** @type {Record<string, string>} */ (loaded)));

/**
 * Translates a text, and fills in {0}, {1} and so on. It must be a literal, so that a test can find it.
 * @param {string} text
 * @param {...(string | number)} values
 */
export const tr = (text, ...values) => (catalog.get(text) ?? text).replace(/\{(\d)\}/g, (_, i) => String(values[Number(i)]));

/** Translates index.html, and connects its switch. */
export function translatePage() {
  document.documentElement.lang = chinese ? 'zh-Hans' : 'en';
  for (const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT); texts.nextNode();) {
    const text = texts.currentNode.nodeValue ?? '';
    texts.currentNode.nodeValue = text.replace(text.trim(), tr(text.trim()));
  }
  for (const input of document.querySelectorAll('input')) input.placeholder &&= tr(input.placeholder);
  for (const e of document.querySelectorAll('header [lang]')) e.toggleAttribute('hidden', e.hasAttribute('data-in-chinese') !== chinese);
  for (const button of document.querySelectorAll('header button')) {
    button.addEventListener('click', () => {
      localStorage.setItem('language', chinese ? 'en' : 'zh');
      location.reload();
    });
  }
}
