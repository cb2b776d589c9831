// Loads `widget/help` when the home view opens, if there are public articles.

import { connection } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { language } from "../../lib/i18n.js";
import { html } from "../../lib/preact.js";

/** @param {{session: import("../session.js").Session}} props */
export function Help({ session }) {
  const request = { language: language.value, limit: 4 };
  const { data } = useQuery(
    async (signal) => {
      const { articles } = await connection.call("KnowledgeService/SearchHelp", request, { signal, anonymous: true });
      return (
        articles.length > 0 &&
        import("../help/index.js").then(
          ({ Search }) => ({ Search, articles }),
          () => undefined,
        )
      );
    },
    [request],
  );
  return data && html`<${data.Search} session=${session} popular=${data.articles} />`;
}
