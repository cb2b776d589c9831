// The text editor for the whole routing configuration.

import { me } from "../../app/session.js";
import { confirmAction } from "../../components/forms/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { badge } from "../../components/list.js";
import { t as common } from "../../components/messages.js";
import { Page } from "../../components/page.js";
import { ErrorBanner, whenLoaded } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { connection, sleep } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { html, useRef, useState } from "../../lib/preact.js";
import { load, save } from "../../lib/storage.js";
import { checkToml } from "./config.js";
import { merge } from "./diff.js";
import { t } from "./messages.js";
import { describeError, review } from "./review.js";

/** @typedef {import("./config.js").Version} Version */
/** Unsaved text, and the version from which it started. @typedef {{base: Version, text: string}} Edit */

/** How long typing must pause before the text is validated. */
const CHECK_DELAY_MS = 500;

const storageKey = () => `routingEdit.${me().name}`;
const loadActive = () => connection.call("ClusterService/GetRoutingConfig", {});

/**
 * Moves the caret to a line and a column, both from 1, and scrolls to it.
 * @param {HTMLTextAreaElement} area @param {api.ValidationError} place
 */
function jumpTo(area, { line, column }) {
  const lines = area.value.split("\n");
  const before = [...lines.slice(0, line - 1), [...(lines[line - 1] ?? "")].slice(0, column - 1).join("")].join("\n");
  area.focus();
  area.setSelectionRange(before.length, before.length);
  area.scrollTop = (line - 0.5) * parseFloat(getComputedStyle(area).lineHeight) - area.clientHeight / 2;
}

/**
 * Text with line numbers. It is read-only without `onInput`.
 * @param {{text: string, label: string, marked?: number[], area?: {current: HTMLTextAreaElement | null},
 *   onInput?: (text: string) => void}} props
 */
export function Source({ text, label, marked = [], area, onInput }) {
  const gutter = useRef(/** @type {HTMLElement | null} */ (null));
  const numbers = text.split("\n").map((_, at) => (marked.includes(at + 1) ? `● ${at + 1}` : at + 1));
  /** @typedef {{currentTarget: HTMLTextAreaElement}} AreaEvent */
  /** @param {AreaEvent} event */
  const onScroll = (event) => gutter.current?.style.setProperty("translate", `0 ${-event.currentTarget.scrollTop}px`);
  return html`<div class="source">
    <div class="gutter" aria-hidden="true"><pre ref=${gutter}>${numbers.join("\n")}</pre></div>
    <textarea ref=${area} aria-label=${label} value=${text} readonly=${!onInput} wrap="off" dir="ltr"
      spellcheck=${false} autocapitalize="none" onScroll=${onScroll}
      onInput=${(/** @type {AreaEvent} */ event) => onInput?.(event.currentTarget.value)} />
  </div>`;
}

/** @param {{errors: api.ValidationError[], onJump: (error: api.ValidationError) => void}} props */
function Problems({ errors, onJump }) {
  return html`<ul class="problems" aria-label=${t("problems")} tabindex="0">
    ${errors.map(
      (error) => html`<li class="row top">
        <span class="toned bad row">${icon("circle-alert")}</span>
        ${
          error.line > 0 &&
          html`<button type="button" class="link" onClick=${() => onJump(error)}>
            ${t("position", { line: String(error.line), column: String(error.column) })}</button>`
        }
        <span class="grow wrap" lang="en">${plain(describeError(error))}</span>
      </li>`,
    )}
  </ul>`;
}

/** @param {{initial: Version}} props */
function Workbench({ initial }) {
  const [active, setActive] = useState(initial);
  const [edit, setEdit] = useState(() => load(storageKey(), /** @type {Edit | undefined} */ (undefined)));
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const { base, text } = edit ?? { base: active, text: active.toml };
  const check = useQuery((signal) => sleep(CHECK_DELAY_MS, signal).then(() => checkToml(text, signal)), [text]);
  // The previous problems stay in place while the next check runs, so that the editor does not jump.
  const errors = useRef(/** @type {api.ValidationError[]} */ ([]));
  errors.current = check.data?.errors ?? errors.current;
  /** @param {Edit} [next] */
  function update(next) {
    const unsaved = next?.text === next?.base.toml ? undefined : next;
    save(storageKey(), unsaved);
    setEdit(unsaved);
  }
  /** @param {Version} latest */
  function onRebase({ version, toml }) {
    update({
      base: { version, toml },
      text: merge(base.toml, text, toml, { mine: t("yourEdit"), theirs: t("version", { version }) }),
    });
    setActive({ version, toml });
  }
  async function finish() {
    save(storageKey(), undefined);
    setActive(await loadActive());
    update();
  }
  const discard = () => confirmAction(t("discardTitle"), t("discardText"), common("discard"), finish);
  const jump = (/** @type {api.ValidationError} */ place) => area.current && jumpTo(area.current, place);
  const startReview = () => review({ base, toml: text, onRebase, onApplied: finish });
  const count = errors.current.length;
  return html`<div class="card editor">
    <header>
      <h2>routing.toml</h2>${badge(t("version", { version: base.version }))}${edit && badge(common("unsaved"), "warn")}
      <span class="end" role="status">
        ${check.data && (count > 0 ? badge(t("problemCount", { count }), "bad") : badge(t("valid"), "ok"))}
      </span>
    </header>
    <${Source} text=${text} label=${t("editor")} area=${area} marked=${errors.current.map(({ line }) => line)}
      onInput=${(/** @type {string} */ next) => update({ base, text: next })} />
    ${count > 0 && html`<${Problems} errors=${errors.current} onJump=${jump} />`}
    <${ErrorBanner} error=${check.error} />
    <footer>
      <span class="grow muted">${t("editorHint")}</span>
      <button type="button" class="btn" disabled=${!edit} onClick=${discard}>${common("discard")}</button>
      <button type="button" class="btn primary" disabled=${!edit} onClick=${startReview}>${t("review")}</button>
    </footer>
  </div>`;
}

/** @param {{parent: {href: string, title: string}}} props */
export function Editor({ parent }) {
  return html`<${Page} title=${t("editor")} parent=${parent}>
    ${whenLoaded(useQuery(loadActive, []), (version) => html`<${Workbench} initial=${version} />`)}
  <//>`;
}
