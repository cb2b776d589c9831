// The join tokens that can still admit a server.

import { Dialog } from "../components/dialog.js";
import { allPages, list } from "../components/list.js";
import { connection, newId } from "../lib/api/connection.js";
import { dateTime } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { siteName, userName } from "../lib/names.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";

const REFRESH_MS = 5_000;

/** Shows nothing while no token is open, which is the usual case. */
export function JoinTokens() {
  const query = useQuery(
    (signal) => allPages((pageToken) => connection.call("KeyService/ListJoinTokens", { pageToken }, { signal })),
    [],
    REFRESH_MS,
  );
  const [asked, setAsked] = useState(/** @type {keys.RevokeJoinTokenRequest | undefined} */ (undefined));
  const rows = query.data?.flatMap((page) => page.tokens) ?? [];
  if (rows.length === 0) return null;

  /** @param {keys.JoinToken} token */
  const ask = ({ tokenId }) => setAsked({ requestId: newId(), tokenId });
  /** @param {keys.RevokeJoinTokenRequest} request */
  async function revoke(request) {
    await connection.call("KeyService/RevokeJoinToken", request);
    setAsked(undefined);
    query.reload();
  }
  return html`<section aria-labelledby="join-tokens" class="join-tokens">
    <h2 id="join-tokens">${t("joinTokens")}</h2>
    <p class="muted sm">${t("joinTokensText")}</p>
    ${list({
      label: t("joinTokenList"),
      rows,
      name: (token) => token.tokenId,
      columns: [
        [t("tokenSite"), (token) => siteName(token.site)],
        [t("tokenCreatedBy"), (token) => userName(token.createdBy)],
        [t("tokenExpires"), (token) => dateTime(token.expiresWallMs)],
        [t("tokenId"), (token) => token.tokenId],
      ],
      actions: (token) => [{ label: t("revokeToken"), icon: "trash-2", onSelect: () => ask(token) }],
      empty: { icon: "key-round", title: t("joinTokens") },
    })}
    ${
      asked &&
      html`<${Dialog} danger title=${t("revokeTokenQuestion")} description=${t("revokeTokenText")} submitLabel=${t("revokeToken")}
        onSubmit=${() => revoke(asked)} onClose=${() => setAsked(undefined)} />`
    }
  </section>`;
}
