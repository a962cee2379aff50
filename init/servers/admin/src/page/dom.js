// Builds elements, and updates the document in place. Strings only ever become text nodes.

/** @typedef {Node | string | false | null | undefined} Leaf */
/** @typedef {Leaf | (Leaf | Leaf[])[]} Child */
/** @typedef {Record<string, string | number | boolean | undefined>} Attributes */

const SVG = new Set(['svg', 'path', 'rect', 'line', 'circle', 'text']);

/** The event listeners of an element. They stay for its life, so they must read the current state.
 * @template {Element} E @param {E} element @param {string} type @param {(event: Event) => void} listener */
export function on(element, type, listener) {
  element.addEventListener(type, listener);
  return element;
}

/** An element from `tag.class.class`. `data-key` tells it from its siblings in `patch`.
 * @param {string} selector @param {Attributes} attributes @param {Child[]} children */
export function h(selector, attributes = {}, ...children) {
  const [tag = '', ...classes] = selector.split('.');
  const element = SVG.has(tag) ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  element.classList.add(...classes.filter(Boolean));
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== false && value !== undefined) set(element, name, value === true ? '' : String(value));
  }
  element.append(...nodes(children));
  return element;
}

/** @param {Element} element @param {string} name @param {string} value */
function set(element, name, value) {
  // The content policy refuses the attribute, but allows the style object.
  if (name === 'style' && element instanceof HTMLElement) element.style.cssText = value;
  else element.setAttribute(name, value);
}

/** @param {Child[]} children @returns {Node[]} */
function nodes(children) {
  return children.flat(2).flatMap((child) => (child ? [typeof child === 'string' ? new Text(child) : child] : []));
}

/** @param {Node[]} siblings */
function byIdentity(siblings) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  return new Map(siblings.map((node) => {
    const kind = node instanceof Element ? [node.nodeName, node.classList[0], node.getAttribute('data-key')].join() : '';
    const count = counts.get(kind) ?? 0;
    counts.set(kind, count + 1);
    return [`${count} ${kind}`, node];
  }));
}

/** Gives `parent` these children. Elements that exist already are kept, and with them the focus,
 * the selection, the scroll position and what the user has typed or unfolded.
 * @param {Element} parent @param {Child[]} children */
export function patch(parent, ...children) {
  const present = byIdentity([...parent.childNodes]);
  const wanted = byIdentity(nodes(children));
  for (const [identity, node] of present) if (!wanted.has(identity)) parent.removeChild(node);
  let cursor = parent.firstChild;
  for (const [identity, fresh] of wanted) {
    const node = present.get(identity) ?? fresh;
    if (node === cursor) cursor = node.nextSibling;
    else parent.insertBefore(node, cursor);
    if (node !== fresh) update(node, fresh);
  }
}

/** @param {Node} node @param {Node} fresh */
function update(node, fresh) {
  if (node.isEqualNode(fresh)) return;
  if (!(node instanceof Element && fresh instanceof Element)) {
    node.nodeValue = fresh.nodeValue;
    return;
  }
  for (const name of node.getAttributeNames()) if (name !== 'open' && !fresh.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (node.getAttribute(name) !== value) set(node, name, value);
  patch(node, [...fresh.childNodes]);
}
