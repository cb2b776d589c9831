// The search for a colleague to write to.

import { Dialog } from "../components/dialog.js";
import { Field } from "../components/forms/field.js";
import { PartialBanner, whenLoaded } from "../components/states.js";
import { Avatar, plain } from "../components/text/text.js";
import { connection, sleep } from "../lib/api/connection.js";
import { isSendKey, useQuery } from "../lib/hooks.js";
import { siteName, teamName } from "../lib/names.js";
import { html, useRef, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { directRoom, roomPath } from "./rooms.js";

const TYPING_PAUSE_MS = 150;

/** Only users who handle conversations have a presence. @param {{colleague: desk.Colleague}} props */
export function Presence({ colleague: { agent, online, available } }) {
  if (!agent) return null;
  const [tone, text] = available ? ["ok", t("available")] : online ? ["warn", t("busy")] : ["neutral", t("offline")];
  return html`<span class="badge ${tone}"><span class="dot" />${text}</span>`;
}

/** @param {{colleague: desk.Colleague, onSelect: () => void}} props */
function Match({ colleague, onSelect }) {
  const { user, displayName, role, team, site } = colleague;
  const details = [
    user,
    (role === "ROLE_SUPERVISOR" || role === "ROLE_ADMIN") && t(role),
    teamName(team),
    site && siteName(site),
  ];
  return html`<li><a href=${roomPath(directRoom(user))} onClick=${onSelect}>
    <${Avatar} name=${displayName || user} />
    <span class="grow">
      <span class="name clip">${plain(displayName || user)}</span>
      <span class="clip soft sm">${plain(details.filter(Boolean).join(" · "))}</span>
    </span>
    <${Presence} colleague=${colleague} />
  </a></li>`;
}

/** @param {{onClose: () => void}} props */
export function NewMessageDialog({ onClose }) {
  const [query, setQuery] = useState("");
  const results = useRef(/** @type {HTMLElement | null} */ (null));
  const directory = useQuery(
    async (signal) => {
      await sleep(query ? TYPING_PAUSE_MS : 0, signal);
      return connection.call("DeskService/GetDirectory", { query }, { signal });
    },
    [query],
  );
  /** Enter opens the first match. @param {KeyboardEvent} event */
  function onKeyDown(event) {
    if (!isSendKey(event)) return;
    event.preventDefault();
    results.current?.querySelector("a")?.click();
  }
  /** @param {desk.GetDirectoryResponse} response */
  function matches({ colleagues, missingCells }) {
    const users = colleagues.filter(({ user }) => user);
    return html`<${PartialBanner} cells=${missingCells} />
      <p class="muted sm" role="status">${users.length > 0 ? t("matches", { count: users.length }) : t("noMatches")}</p>
      <ul aria-label=${t("colleagues")}>${users.map((colleague) => html`<${Match} key=${colleague.user} colleague=${colleague} onSelect=${onClose} />`)}</ul>`;
  }
  return html`<${Dialog} title=${t("newMessage")} onClose=${onClose}>
    <${Field} label=${t("search")} type="search" autocomplete="off" maxlength="64" onKeyDown=${onKeyDown}
      onInput=${(/** @type {Event} */ event) => setQuery(/** @type {HTMLInputElement} */ (event.currentTarget).value.trim())} />
    <div class="matches" ref=${results}>${whenLoaded(directory, matches)}</div>
  <//>`;
}
