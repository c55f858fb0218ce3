// Requests to the console's API, and the types of its responses.

import {chinese, tr} from './language.js';

/** @typedef {import('./openapi.js').components['schemas']} Schemas */

/**
 * Gets an API path, or posts body to it.
 * @template T
 * @param {string} path
 * @param {object} [body]
 * @returns {Promise<T>}
 */
export async function call(path, body) {
  const token = sessionStorage.getItem('token'), headers = new Headers(token ? {Authorization: `Bearer ${token}`} : {});
  const translated = chinese && /^(events\?|lessons$)/.test(path); // the API is English
  if (body) headers.set('Content-Type', 'application/json');
  const response = await fetch(`${translated ? 'zh' : 'api'}/${path}`, body ? {method: 'POST', headers, body: JSON.stringify(body)} : {headers})
    .catch(() => { throw new Error(tr('The server does not respond.')); });
  document.getElementById('login')?.toggleAttribute('hidden', response.status !== 401);
  if (response.status === 401) throw new Error(token ? tr('The token is wrong.') : tr('This console needs its token.'));
  /** @type {unknown} */
  const data = await response.json().catch(() => ({error: tr('The server answered {0}.', response.status)}));
  if (!response.ok) throw new Error(/** @type {Schemas['Error']} */ (data).error);
  return /** @type {T} */ (data);
}

/** @type {Map<string, {time: number, response: Promise<unknown>}>} */
const responses = new Map();

/**
 * Is call for a query that is too costly to repeat with every refresh. A failure is kept for 3 s.
 * An old response is returned until its successor arrives, so that a slow broker does not stall the page.
 * @template T
 * @param {string} path
 * @param {number} maxAgeMs
 * @returns {Promise<T>}
 */
export function cached(path, maxAgeMs = Infinity) {
  const old = responses.get(path), kept = old ?? {time: Date.now(), response: call(path)};
  if (!old) {
    responses.set(path, kept);
    kept.response.catch(() => setTimeout(() => responses.delete(path), 3000));
  } else if (Date.now() - kept.time > maxAgeMs) {
    kept.time = Infinity; // until the new response is there
    call(path).then((/** @type {unknown} */ data) => Object.assign(kept, {time: Date.now(), response: Promise.resolve(data)}), () => responses.delete(path));
  }
  return /** @type {Promise<T>} */ (kept.response);
}

/** Empties the cache of cached. */
export const forget = () => responses.clear();
