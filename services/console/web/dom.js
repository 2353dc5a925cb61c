// Builds and updates the document. A string always becomes a text node, so no page can turn data into markup.

/** @typedef {Node | string | number | null | undefined | false} Leaf */
/** @typedef {Leaf | Leaf[] | (Leaf | Leaf[])[]} Child */
/** @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} Props */

const SVG = "http://www.w3.org/2000/svg";
const HANDLERS = [
  "onclick",
  "onchange",
  "oninput",
  "onsubmit",
  "onkeydown",
  "onblur",
  "onmousedown",
  "onpointermove",
  "onpointerleave",
];

/**
 * An HTML element. Functions are handlers, and other props attributes.
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {Props} [props]
 * @param {...Child} children
 */
export function h(tag, props = {}, ...children) {
  return fill(document.createElement(tag), props, children);
}

/**
 * The same for SVG.
 * @param {keyof SVGElementTagNameMap} tag
 * @param {Props} [props]
 * @param {...Child} children
 */
export function s(tag, props = {}, ...children) {
  return fill(document.createElementNS(SVG, tag), props, children);
}

/**
 * Makes the children of an element equal to `children`. Nodes stay where they can, and with them the focus, the
 * selection and what was typed. A handler must therefore use its event's target, and no element that it was built with.
 * @param {Element} parent
 * @param {...Child} children
 */
export function patch(parent, ...children) {
  const wanted = nodes(children);
  wanted.forEach((node, at) => {
    const present = parent.childNodes[at];
    if (!present) parent.append(node);
    else if (identity(present) !== identity(node)) present.replaceWith(node);
    else if (present instanceof Element && node instanceof Element) patchElement(present, node);
    else if (present.nodeValue !== node.nodeValue) present.nodeValue = node.nodeValue;
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove();
}

/**
 * @param {Element} present
 * @param {Element} wanted
 */
function patchElement(present, wanted) {
  // Once the user has clicked a box, its attribute no longer sets its state.
  if (present instanceof HTMLInputElement && present.defaultChecked !== wanted.hasAttribute("checked")) {
    present.checked = !present.defaultChecked;
  }
  for (const name of present.getAttributeNames()) {
    // Whether details are open is the user's choice.
    if (!wanted.hasAttribute(name) && name !== "open") present.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (present.getAttribute(name) !== value && name !== "open") present.setAttribute(name, value);
  }
  for (const name of HANDLERS) Reflect.set(present, name, Reflect.get(wanted, name));
  patch(present, [...wanted.childNodes]);
}

/**
 * A field must not inherit what was typed into another, or under another `data-key`.
 * @param {Node} node
 */
function identity(node) {
  return node instanceof Element
    ? `${node.nodeName} ${node.getAttribute("name")} ${node.getAttribute("data-key")}`
    : node.nodeName;
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Props} props
 * @param {Child[]} children
 */
function fill(element, props, children) {
  for (const [name, value] of Object.entries(props)) {
    if (typeof value === "function") Reflect.set(element, name, value);
    else if (value || value === 0 || value === "") element.setAttribute(name, value === true ? "" : String(value));
  }
  element.append(...nodes(children));
  return element;
}

/**
 * An absent child leaves a placeholder, so that its siblings keep their positions.
 * @param {Child[]} children
 * @returns {Node[]}
 */
function nodes(children) {
  return children.flat(3).map((child) => {
    if (child instanceof Node) return child;
    const isAbsent = child === null || child === undefined || child === false;
    return isAbsent ? document.createComment("") : document.createTextNode(String(child));
  });
}
