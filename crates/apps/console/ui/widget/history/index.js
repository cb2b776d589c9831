// The customer's history: the list of their tickets, and what a ticket adds to the chat view. `extras/history.js` loads
// this folder once the customer has written.

export { List } from "./list.js";
export { TicketFooter, ticketRows } from "./ticket.js";

const link = Object.assign(document.createElement("link"), {
  rel: "stylesheet",
  href: import.meta.resolve("./history.css"),
});
await new Promise((resolve) => document.head.append(Object.assign(link, { onload: resolve, onerror: resolve })));
