// The records that have a setting, such as the mailboxes for a signature, and the dialog that asks which one is meant.

import { navigate, setQuery } from "../../app/router.js";
import { Dialog } from "../../components/dialog.js";
import { icon } from "../../components/icon.js";
import { whenLoaded } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { refreshAccounts } from "../../inbox/channels/channels.js";
import { useQuery } from "../../lib/hooks.js";
import { accountName } from "../../lib/names.js";
import { html, useEffect } from "../../lib/preact.js";
import { PATH as CHANNELS, channelPath } from "../channels/accounts.js";
import { personPath } from "../people/fields.js";
import { loadUsers, nameOf } from "../people/invite.js";
import { entryName, loadRouting, namesIn } from "../routing/config.js";
import { t } from "./messages.js";
import { FIND, settingPath } from "./reveal.js";

/** @typedef {{name: string, path: string}} Place */
/** `otherwise` is where to go if there is no such record yet. @typedef {{load: () => Promise<Place[]>, otherwise: string}} Places */

/** @param {(channel: channels.Channel) => boolean} hasSetting @param {string} kind The kind of channel to add. @returns {Places} */
export function inChannels(hasSetting, kind, tab = "") {
  const load = async () =>
    (await refreshAccounts())
      .filter(hasSetting)
      .map(({ account }) => ({ name: accountName(account), path: channelPath(account, tab) }));
  return { load, otherwise: `${CHANNELS}?new=${kind}` };
}

/** @param {"queue" | "hours"} section @param {string} path The address of their list. @returns {Places} */
export function inEntries(section, path) {
  const load = async () =>
    namesIn((await loadRouting()).config, section).map((id) => ({
      name: entryName(section, id),
      path: `${path}/${encodeURIComponent(id)}`,
    }));
  return { load, otherwise: `${path}?new` };
}

/** @param {(user: auth.User) => boolean} hasSetting @returns {Places} */
export function inPeople(hasSetting) {
  const load = async () =>
    (await loadUsers())
      .filter((user) => !user.disabled && hasSetting(user))
      .map((user) => ({ name: nameOf(user), path: personPath(user.name) }));
  return { load, otherwise: "/settings/users/people" };
}

/** Opens a setting in the only record that has it, or asks for one. @param {{id: string, title: string, places: Places}} props */
export function PlaceChoice({ id, title, places }) {
  const query = useQuery(places.load, [id]);
  const { data, error } = query;
  const isClear = !!data && data.length < 2;
  useEffect(() => {
    if (isClear) navigate(settingPath(data[0]?.path ?? places.otherwise, id), { replace: true });
  }, [isClear]);
  if (isClear || !(data || error)) return null;
  /** @param {Place} place */
  const link = ({ name, path }) =>
    html`<li key=${path}><a class="btn" href=${settingPath(path, id)}><span class="clip">${plain(name)}</span>${icon("chevron-right")}</a></li>`;
  return html`<${Dialog} title=${title} description=${t("choosePlace")} onClose=${() => setQuery({ [FIND]: "" })}>
    ${whenLoaded(query, (all) => {
      const sorted = all.toSorted((first, second) => first.name.localeCompare(second.name));
      return html`<ul class="setting-places">${sorted.map(link)}</ul>`;
    })}
  <//>`;
}
