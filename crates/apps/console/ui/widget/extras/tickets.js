// Loads `widget/tickets` if the customer has a ticket.

import { connection } from "../../lib/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { html, signal } from "../../lib/preact.js";

/** @typedef {import("../session.js").Session} Session */

/** The ticket's view that fills the panel, for as long as `session` is the current one. */
export const openTicket = signal(
  /** @type {{session: Session, view: import("../../lib/preact.js").Children} | undefined} */ (undefined),
);

/** @param {{session: Session}} props */
export function Tickets({ session }) {
  const { data } = useQuery(
    async (signal) => {
      if (!connection.token || session.isResumed) return undefined;
      const { tickets } = await connection.call("TicketService/ListMyTickets", {}, { signal });
      return (
        tickets[0] &&
        import("../tickets/index.js").then(
          ({ List }) => html`<${List} session=${session} rows=${tickets} />`,
          () => undefined,
        )
      );
    },
    [],
    10_000,
  );
  return data;
}
