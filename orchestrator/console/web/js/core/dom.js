// Draws descriptions of elements into the document. It changes only what differs from the last draw, so focus,
// selection and scroll positions survive live updates. Nothing here parses markup.

/** @typedef {{node: Element | Text, shown: Tag | string, children: Map<string, Mounted>}} Mounted */

const SVG_TAGS = new Set(["svg", "path"]);
const NOT_ATTRIBUTES = new Set(["key", "drawn", "class", "value", "checked"]);

let draw = () => {};
let isScheduled = false;
/** @type {(() => void)[]} */
const afterDraw = [];

/**
 * Describes an element.
 * @param {string} selector A tag name with any classes, such as `p.muted`.
 * @param {Props | Child} [first]
 * @param {Child[]} children
 * @returns {Tag}
 */
export function h(selector, first, ...children) {
  if (first && typeof first === "object" && !Array.isArray(first) && !("selector" in first)) {
    return { selector, props: first, children };
  }
  return { selector, props: {}, children: [/** @type {Child} */ (first), ...children] };
}

/**
 * Makes `root` show what `describe` returns, now and after each `redraw`.
 * @param {Element} root
 * @param {() => Child} describe
 */
export function mount(root, describe) {
  /** @type {Map<string, Mounted>} */
  let mounted = new Map();
  draw = () => {
    isScheduled = false;
    const focused = document.activeElement;
    mounted = patchChildren(root, mounted, [describe()]);
    // An element loses the focus when it moves within its list.
    if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
    for (const callback of afterDraw.splice(0)) callback();
  };
  redraw();
}

/** Draws before the next frame. Event listeners need not call it. */
export function redraw() {
  if (isScheduled) return;
  isScheduled = true;
  requestAnimationFrame(() => draw());
}

/**
 * Names each child by its key or position. Absent children count too, so their siblings keep their names.
 * @param {Child[]} children
 * @param {string} prefix
 * @param {Map<string, Tag | string>} named
 */
function flatten(children, prefix, named) {
  children.forEach((child, index) => {
    if (Array.isArray(child)) {
      flatten(child, `${prefix}${index}/`, named);
    } else if (child && typeof child === "object") {
      const name = `${prefix}${child.props.key ?? index} ${child.selector}`;
      named.set(named.has(name) ? `${name} ${index}` : name, child);
    } else if (child || child === 0) {
      named.set(`${prefix}${index}`, String(child));
    }
  });
  return named;
}

/**
 * @param {Element} parent
 * @param {Map<string, Mounted>} before
 * @param {Child[]} children
 */
function patchChildren(parent, before, children) {
  const wanted = flatten(children, "", new Map());
  for (const [name, { node }] of before) if (!wanted.has(name)) node.remove();
  /** @type {Map<string, Mounted>} */
  const after = new Map();
  let next = parent.firstChild;
  for (const [name, child] of wanted) {
    const mounted = before.get(name) ?? { node: create(child), shown: "", children: new Map() };
    if (mounted.shown !== child) patch(mounted, child);
    if (mounted.node === next) next = next.nextSibling;
    else parent.insertBefore(mounted.node, next);
    after.set(name, mounted);
  }
  return after;
}

/** @param {Tag | string} child */
function create(child) {
  if (typeof child === "string") return document.createTextNode("");
  const [name] = child.selector.split(".");
  return SVG_TAGS.has(name)
    ? document.createElementNS("http://www.w3.org/2000/svg", name)
    : document.createElement(name);
}

/** @param {Mounted} mounted @returns {Props} */
const propsOf = ({ shown }) => (typeof shown === "string" ? {} : shown.props);

/** @param {Mounted} mounted @param {Tag | string} child */
function patch(mounted, child) {
  const before = propsOf(mounted);
  mounted.shown = child;
  if (typeof child === "string") {
    mounted.node.nodeValue = child;
    return;
  }
  const element = /** @type {HTMLElement} */ (mounted.node);
  const { props } = child;
  const classes = [...child.selector.split(".").slice(1), props.class].filter(Boolean).join(" ");
  if (classes !== (element.getAttribute("class") ?? "")) element.setAttribute("class", classes);
  for (const name of Object.keys({ ...before, ...props })) {
    if (before[name] === props[name] || NOT_ATTRIBUTES.has(name)) continue;
    if (name === "style") setStyle(element, before.style, props.style);
    else if (!name.startsWith("on")) setAttribute(element, name, props[name]);
    else if (!before[name]) listen(mounted, name);
  }
  mounted.children = patchChildren(element, mounted.children, child.children);
  for (const name of ["value", "checked"]) {
    const differs = name in props && (!(name in before) || Reflect.get(element, name) !== props[name]);
    if (differs) Reflect.set(element, name, props[name]);
  }
  if (props.drawn) afterDraw.push(() => props.drawn?.(element));
}

/** @param {Element} element @param {string} name @param {unknown} value */
function setAttribute(element, name, value) {
  if (value === undefined || value === false) element.removeAttribute(name);
  else element.setAttribute(name, value === true ? "" : String(value));
}

/**
 * The content security policy forbids the `style` attribute, but not the CSS object model.
 * @param {HTMLElement} element
 * @param {Props["style"]} before
 * @param {Props["style"]} after
 */
function setStyle(element, before = {}, after = {}) {
  for (const name of Object.keys({ ...before, ...after })) {
    if (before[name] !== after[name]) element.style.setProperty(name, String(after[name] ?? ""));
  }
}

/** @param {Mounted} mounted @param {string} name */
function listen(mounted, name) {
  mounted.node.addEventListener(name.slice("on".length), (event) => {
    const listener = propsOf(mounted)[name];
    if (typeof listener === "function") listener(event);
    redraw();
  });
}
