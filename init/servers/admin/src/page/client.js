// Requests to the node that served the page, and the token for them.

/** Longer than the node's own limit for a request, so that its answer arrives first. */
const TIMEOUT_MS = 8000;
const TOKEN = 'kodo-token';

/** The node answered, but did not do what was asked. */
export class Refusal extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

export const token = () => sessionStorage.getItem(TOKEN);

/** @param {string | null} value */
export function setToken(value) {
  if (value === null) sessionStorage.removeItem(TOKEN);
  else sessionStorage.setItem(TOKEN, value);
}

/** A `GET`, or a `POST` if there is a body. Any error but a `Refusal` means that no answer came.
 * @template {keyof Api.Answers} P @param {P} path
 * @param {{query?: Record<string, string>, body?: object}} options @returns {Promise<Api.Answers[P]>} */
export async function request(path, { query, body } = {}) {
  const response = await fetch(`v1/${path}${query ? `?${new URLSearchParams(query)}` : ''}`, {
    method: body ? 'POST' : 'GET',
    headers: { authorization: `Bearer ${token()}`, ...(body && { 'content-type': 'application/json' }) },
    body: body ? JSON.stringify(body) : null,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  if (response.ok) return response.json();
  const { error, hint } = await response.json().catch(() => ({}));
  throw new Refusal(response.status, [error ?? `HTTP ${response.status}`, hint].filter(Boolean).join('; '));
}
