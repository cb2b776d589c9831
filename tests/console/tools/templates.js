// Rewrites `html` templates so that TypeScript checks the properties of their components.
//
// `<${Row} ticket=${ticket} />` becomes `${asComponent(Row)({ ticket: ticket })}`. Of an HTML element, only the
// expressions remain. The result is never run.
//
// Invariant: every expression and property stays on its line, so that an error names the right one.

import { parse } from "acorn";
import htm from "htm";

const parseTemplate = htm.bind((tag, props, ...children) => ({ tag, props: props ?? {}, children }));

/** Stands for the text of one `${}` while `htm` parses a template. */
class Hole {
  #range;

  constructor(start, end) {
    this.#range = [start, end];
    // `htm` spreads a value with `Object.assign`, which copies this property.
    this[`...${start}`] = this;
  }

  get range() {
    return this.#range;
  }

  /** `htm` joins the parts of a value such as `class="btn ${tone}"` into a string, from which `holesIn` reads them. */
  toString() {
    return `\0${this.#range}\0`;
  }
}

function holesIn(value) {
  return [...String(value).matchAll(/\0(\d+),(\d+)\0/g)].map(([, start, end]) => new Hole(Number(start), Number(end)));
}

/** Returns the `html` templates below a node of the syntax tree. */
function findTemplates(node) {
  if (typeof node !== "object" || node === null) return [];
  const inner = Object.values(node).flatMap(findTemplates);
  return node.type === "TaggedTemplateExpression" && node.tag.name === "html" ? [node, ...inner] : inner;
}

class Rewriter {
  output = "";
  /** The offset in the source up to which `output` has the same number of lines. */
  #position = 0;
  #source;
  #templates;

  constructor(source) {
    this.#source = source;
    const program = parse(source, { ecmaVersion: "latest", sourceType: "module" });
    this.#templates = findTemplates(program).sort((a, b) => a.start - b.start);
  }

  /** Copies a range of the source, and rewrites the templates in it. */
  copy(start, end) {
    this.#skipTo(start);
    for (const template of this.#templates) {
      if (template.start < this.#position || template.end > end) continue;
      this.output += this.#source.slice(this.#position, template.start);
      this.#position = template.start;
      this.#template(template);
    }
    this.output += this.#source.slice(this.#position, end);
    this.#position = end;
  }

  /** Omits the source up to `offset`, except for its line breaks. */
  #skipTo(offset) {
    this.output += this.#source.slice(this.#position, offset).replace(/[^\n]/g, "");
    this.#position = Math.max(this.#position, offset);
  }

  #template({ quasi: { quasis }, end }) {
    const strings = quasis.map((text) => text.value.cooked);
    const holes = quasis.slice(1).map((text, at) => new Hole(quasis[at].end + "${".length, text.start - "}".length));
    this.output += "html`";
    this.#nodes([parseTemplate(strings, ...holes)].flat());
    this.#skipTo(end);
    this.output += "`";
  }

  #nodes(nodes) {
    for (const node of nodes) {
      if (node instanceof Hole) {
        this.output += "${";
        this.copy(...node.range);
        this.output += "}";
      } else if (node?.tag instanceof Hole) {
        this.#component(node);
      } else if (typeof node === "object") {
        this.#nodes([...Object.values(node.props).flatMap(holesIn), ...node.children]);
      }
    }
  }

  #component({ tag, props, children }) {
    this.#skipTo(tag.range[0]);
    this.output += "${asComponent(";
    this.copy(...tag.range);
    this.output += ")({";
    for (const [name, value] of Object.entries(props)) this.#property(name, value);
    if (children.length > 0) {
      this.output += "children: html`";
      this.#nodes(children);
      this.output += "`";
    }
    this.output += "})}";
  }

  #property(name, value) {
    const isSpread = name.startsWith("...");
    if (!isSpread) this.#skipTo(this.#source.indexOf(name, this.#position));
    // Preact keeps `key` for itself.
    this.output += isSpread ? "...(" : name === "key" ? "...asKey(" : `${JSON.stringify(name)}: (`;
    const holes = holesIn(value);
    if (value instanceof Hole) {
      this.copy(...value.range);
    } else if (holes.length > 0) {
      this.output += "`";
      this.#nodes(holes);
      this.output += "`";
    } else {
      this.output += JSON.stringify(value);
    }
    this.output += "),";
  }
}

/** Returns a module's source with calls in place of the components in its templates. */
export function rewriteTemplates(source) {
  const rewriter = new Rewriter(source);
  rewriter.copy(0, source.length);
  return rewriter.output;
}
