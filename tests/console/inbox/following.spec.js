// Following a ticket.

import { openSection, section } from "../support/details.js";
import { expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";
import { choose, leaveList, openRow, openView, rows, viewLink } from "../support/inbox.js";
import { connectChannels } from "../support/simulator.js";

test("a follower is notified until they stop following", async ({ page, cluster, team }) => {
  const { phone, mail } = await connectChannels(cluster, team);
  const ann = phone(mail, "ann@example.com", "Ann Berg");
  await ann.write("My bag is missing.", { subject: "Lost bag" });
  await signIn(page, cluster.url, team.agent, "/inbox/unassigned");
  const ticketId = await openRow(page, "Lost bag");
  await choose(page, "More actions", "Follow");
  await expect(viewLink(page, "Following 1")).toBeVisible();
  await expect(section(page, "Followers")).toContainText("Ada Lovelace");

  await openView(page, "Notifications");
  const notifications = page.getByRole("list", { name: "Notifications" }).getByRole("listitem");
  await ann.write("It is blue.");
  await expect(notifications).toHaveText([/The customer wrote.*Lost bag/s]);
  const note = (text) => cluster.api("TicketService/UpdateTicket", { requestId: newId(), ticketId, comment: { text } });
  await note("Asked the airline");
  await expect(notifications).toHaveText([/A note was added/, /The customer wrote/]);

  await openView(page, "Following");
  await openRow(page, "Lost bag");
  await openSection(page, "Followers");
  await expectAccessible(page, "following");
  await section(page, "Followers").getByRole("button", { name: "Unfollow" }).click();
  await leaveList(page);
  await expect(rows(page)).toHaveCount(0);
  await note("They have found it");
  await page.goto(`${cluster.url}/inbox/notifications`);
  await expect(notifications).toHaveCount(2);
});
