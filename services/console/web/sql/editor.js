// A text area with highlighting and completion.
//
// The text area has invisible letters, and lies over a coloured copy of its text. Selection, undo, input methods and
// screen readers therefore work as in any other. The copy sets the height, so that neither scrolls.

import { h } from "../dom.js";
import { counted } from "../format.js";
import { textarea } from "../widgets.js";
import { complete } from "./completion.js";
import { tokenize } from "./tokens.js";

/** @import { View } from "../view.js" */
/** @import { Completion, Suggestion, Vocabulary } from "./completion.js" */

/** A longer text has neither colours nor completion, which would slow down typing. */
const ASSISTED_CHARS_MAX = 20_000;
/** @type {Completion} */
const CLOSED = { start: 0, end: 0, suggestions: [] };

/** @param {string} sql */
export function highlighted(sql) {
  if (sql.length > ASSISTED_CHARS_MAX) return sql;
  return tokenize(sql).map(({ kind, text }) => (kind === "space" ? text : h("span", { class: `sql-${kind}` }, text)));
}

export class Editor {
  #view;
  #vocabulary;
  #initial;
  #text;
  #completion = CLOSED;
  /** The position of the chosen suggestion. Until the user chooses one, Enter still starts a new line. */
  #chosen = -1;

  /**
   * @param {View} view
   * @param {string} text
   * @param {() => Vocabulary} vocabulary
   */
  constructor(view, text, vocabulary) {
    this.#view = view;
    this.#vocabulary = vocabulary;
    this.#initial = text.replace(/\r\n?/g, "\n");
    this.#text = this.#initial;
  }

  /** @param {string} text */
  replaceAll(text) {
    this.#replace(0, this.#text.length, text);
  }

  render() {
    const { length } = this.#completion.suggestions;
    return h(
      "div",
      { class: "sql-editor" },
      // Without the last line break, an empty last line would have no height.
      h("pre", { "aria-hidden": "true" }, highlighted(this.#text), "\n"),
      textarea("sql", this.#initial, {
        rows: 6,
        required: true,
        autocapitalize: "off",
        placeholder: "SELECT * FROM orders EMIT CHANGES;",
        "aria-label": "Statement",
        "aria-autocomplete": "list",
        "aria-controls": length > 0 && "suggestions",
        "aria-activedescendant": this.#chosen >= 0 && `suggestion-${this.#chosen}`,
        oninput: (event) => this.#handleInput(event),
        onkeydown: (event) => this.#handleKey(event),
        onmousedown: () => this.#close(),
        onblur: () => this.#close(),
      }),
      length > 0 && this.#list(),
      h("span", { class: "hidden", role: "status" }, length > 0 && counted(length, "suggestion")),
    );
  }

  #list() {
    const options = this.#completion.suggestions.map((suggestion, position) =>
      h(
        "li",
        {
          id: `suggestion-${position}`,
          role: "option",
          "aria-selected": String(position === this.#chosen),
          onclick: () => this.#accept(suggestion),
        },
        h("code", {}, suggestion.label),
        h("small", {}, suggestion.detail),
      ),
    );
    // A click must leave the focus in the text area.
    const onmousedown = (/** @type {Event} */ event) => event.preventDefault();
    return h(
      "ul",
      { id: "suggestions", role: "listbox", tabindex: 0, "aria-label": "Suggestions", onmousedown },
      options,
    );
  }

  get #area() {
    return /** @type {HTMLTextAreaElement} */ (this.#view.root.querySelector(".sql-editor textarea"));
  }

  /** @param {InputEvent} event */
  #handleInput({ inputType }) {
    this.#text = this.#area.value;
    const isOpen = this.#completion.suggestions.length > 0;
    const isTyping = inputType === "insertText" || (isOpen && inputType === "deleteContentBackward");
    const isInName = /(\w|\.|->)$/.test(this.#text.slice(0, this.#area.selectionStart));
    this.#show(isTyping && isInName ? this.#suggest() : CLOSED, -1);
  }

  /** @param {KeyboardEvent} event */
  #handleKey(event) {
    const { key, ctrlKey, metaKey, shiftKey, isComposing } = event;
    const { suggestions } = this.#completion;
    if (isComposing) return;

    if (key === "Enter" && (ctrlKey || metaKey)) {
      this.#close();
      this.#area.form?.requestSubmit();
    } else if (key === " " && ctrlKey) {
      this.#show(this.#suggest(), 0);
    } else if (suggestions.length === 0) {
      return;
    } else if (key === "ArrowDown") {
      this.#show(this.#completion, (this.#chosen + 1) % suggestions.length);
    } else if (key === "ArrowUp") {
      this.#show(this.#completion, (this.#chosen > 0 ? this.#chosen : suggestions.length) - 1);
    } else if ((key === "Tab" && !shiftKey) || (key === "Enter" && this.#chosen >= 0)) {
      this.#accept(suggestions[Math.max(0, this.#chosen)]);
    } else {
      if (ctrlKey || metaKey || /^(Escape|Arrow|Home|End|Page)/.test(key)) this.#close();
      return;
    }
    event.preventDefault();
  }

  #suggest() {
    if (this.#text.length > ASSISTED_CHARS_MAX) return CLOSED;
    return complete(this.#text, this.#area.selectionStart, this.#vocabulary());
  }

  /** @param {Suggestion} suggestion */
  #accept({ text }) {
    this.#replace(this.#completion.start, this.#completion.end, text);
  }

  /**
   * @param {number} start
   * @param {number} end
   * @param {string} text
   */
  #replace(start, end, text) {
    this.#area.focus();
    this.#area.setSelectionRange(start, end);
    // It is deprecated, but no other way keeps the history for undo.
    if (!document.execCommand("insertText", false, text)) this.#area.setRangeText(text, start, end, "end");

    this.#text = this.#area.value;
    this.#show(CLOSED, -1);
  }

  #close() {
    if (this.#completion.suggestions.length > 0) this.#show(CLOSED, -1);
  }

  /**
   * @param {Completion} completion
   * @param {number} chosen
   */
  #show(completion, chosen) {
    this.#completion = completion;
    this.#chosen = Math.min(chosen, completion.suggestions.length - 1);
    this.#view.update();
    if (completion.suggestions.length === 0) return;

    placeList(/** @type {Element} */ (this.#area.previousElementSibling), completion.start);
    document.getElementById(`suggestion-${Math.max(0, this.#chosen)}`)?.scrollIntoView({ block: "nearest" });
  }
}

/**
 * Puts the list below a character of the coloured copy. The policy forbids `style` attributes, but not the CSSOM.
 * @param {Element} copy
 * @param {number} position
 */
function placeList(copy, position) {
  const texts = document.createTreeWalker(copy, NodeFilter.SHOW_TEXT);
  let offset = position;
  for (let node = texts.nextNode(); node instanceof Text && offset >= node.length; node = texts.nextNode()) {
    offset -= node.length;
  }

  const range = new Range();
  range.setStart(texts.currentNode, offset);
  range.setEnd(texts.currentNode, offset + 1);
  const character = range.getBoundingClientRect();
  const origin = copy.getBoundingClientRect();
  document.body.style.setProperty("--caret-left", `${character.left - origin.left}px`);
  document.body.style.setProperty("--caret-bottom", `${character.bottom - origin.top}px`);
}
