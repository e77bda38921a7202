// DOM building and patching. Strings only ever become text nodes or attribute values, never markup.

/** @import { Child } from "./types.js" */
/** @typedef {Record<string, string | number | false | undefined | ((event: Event) => void)>} Attributes */

/**
 * An HTML element. `data-key` identifies it among its siblings for `patch`. A function is its click handler.
 * @param {string} tag
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/**
 * An SVG element.
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  return fill(element, attributes, children);
}

/**
 * An element of index.html.
 * @template {HTMLElement} T
 * @param {string} id
 * @param {new () => T} type
 */
export function byId(id, type) {
  const element = document.getElementById(id);
  if (element instanceof type) return element;
  throw new Error(`index.html has no ${type.name} with the id ${id}`);
}

/**
 * Gives `parent` these children. Nodes that are there already stay, so that they keep the focus and the selection.
 * @param {Element} parent
 * @param {Child} children
 */
export function patch(parent, children) {
  const unused = new Map(identify([...parent.childNodes]));
  const pairs = identify(nodes(children)).map(([id, wanted]) => {
    const present = unused.get(id);
    unused.delete(id);
    return { present, wanted };
  });
  for (const node of unused.values()) parent.removeChild(node);

  /** @type {Node | null} */
  let cursor = parent.firstChild;
  for (const { present, wanted } of pairs) {
    if (present) update(present, wanted);
    // A node that is moved loses the focus. So that node stays, and those that were before it move.
    const stays =
      present === cursor || present?.contains(document.activeElement);
    if (present && stays) cursor = present.nextSibling;
    else parent.insertBefore(present ?? wanted, cursor);
  }
}

/**
 * Names each node by its tag, its key, and how many such nodes come before it.
 * @template {Node} T
 * @param {T[]} siblings
 * @returns {[string, T][]}
 */
export function identify(siblings) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  return siblings.map((node) => {
    const key = node instanceof Element && node.getAttribute("data-key");
    const kind = `${node.nodeName} ${key || ""}`;
    const count = counts.get(kind) ?? 0;
    counts.set(kind, count + 1);
    return [`${count} ${kind}`, node];
  });
}

/**
 * @param {Node} present
 * @param {Node} wanted
 */
function update(present, wanted) {
  if (!(present instanceof Element && wanted instanceof Element)) {
    if (present.nodeValue !== wanted.nodeValue)
      present.nodeValue = wanted.nodeValue;
    return;
  }
  for (const name of present.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) present.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (present.getAttribute(name) !== value) present.setAttribute(name, value);
  }
  if (present instanceof HTMLElement && wanted instanceof HTMLElement) {
    present.onclick = wanted.onclick;
  }
  patch(present, [...wanted.childNodes]);
}

/**
 * @param {HTMLElement | SVGElement} element
 * @param {Attributes} attributes
 * @param {Child} children
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.onclick = value;
    else if (value !== false && value !== undefined)
      element.setAttribute(name, String(value));
  }
  element.append(...nodes(children));
  return element;
}

/**
 * @param {Child} child
 * @returns {Node[]}
 */
function nodes(child) {
  if (Array.isArray(child)) return child.flatMap(nodes);
  if (!child) return [];
  return [typeof child === "string" ? document.createTextNode(child) : child];
}
