// The team chat.

import { apiClient } from "../support/cluster.js";
import { HOSTILE, PASSWORD, expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";

const log = (page) => page.getByRole("log", { name: "Messages" });
const composer = (page) => page.getByRole("textbox", { name: /^Message to/ });
const roomLink = (page, name) => page.getByRole("navigation", { name: "Team chat" }).getByRole("link", { name });
const railLink = (page) => page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Team" });

async function send(page, text) {
  await composer(page).fill(text);
  await composer(page).press("Enter");
}

/** Returns a function that posts as a user, and that user's API client. */
async function apiUser(url, name) {
  const { token } = await apiClient(url)("AuthService/SignIn", { name, password: PASSWORD });
  const api = apiClient(url, token);
  return { api, post: (room, text) => api("TeamChatService/PostTeamMessage", { requestId: newId(), room, text }) };
}

test("an agent asks for help, and a supervisor answers and makes an announcement", async ({
  page: ada,
  newPerson,
  cluster,
  team,
}) => {
  const sue = await newPerson();
  await signIn(sue, cluster.url, team.supervisor, "/settings/preferences");
  await signIn(ada, cluster.url, team.agent, "/team");
  await expect(ada.getByText("Only supervisors and admins can post announcements.")).toBeVisible();
  await expect(composer(ada)).toHaveCount(0);

  await ada.getByRole("button", { name: "New message" }).click();
  await ada.getByLabel("Search by name").fill(team.supervisor);
  await expect(ada.getByRole("list", { name: "Colleagues" }).getByRole("link")).toHaveText([
    /Sue Tanaka.*Supervisor.*Offline/,
  ]);
  await expectAccessible(ada, "team-directory");
  await ada.keyboard.press("Enter");
  await expect(ada).toHaveURL(`${cluster.url}/team/user:${team.supervisor}`);
  await expect(ada.getByRole("textbox", { name: "Message to Sue Tanaka" })).toBeFocused();
  await ada.keyboard.type("Can you look at c1-42?\n");
  await expect(sue.getByText("Message from Ada Lovelace: Can you look at c1-42?")).toBeVisible();
  await send(ada, "The policy is at https://example.com/refunds.");
  await expect(railLink(sue)).toHaveText("Team2");
  await expect(log(ada).getByRole("link")).toHaveText(["https://example.com/refunds"]);
  await expect(log(ada).getByText("Ada Lovelace")).toHaveCount(1);

  await railLink(sue).click();
  await roomLink(sue, /Ada Lovelace.*2 unread/).click();
  await expect(log(sue).getByRole("link", { name: "c1-42" })).toHaveAttribute("href", "/inbox/all/c1-42");
  await expect(railLink(sue)).toHaveText("Team");
  await send(sue, "好的，我马上看。");
  await expect(log(ada).getByText("好的，我马上看。")).toHaveAttribute("lang", "zh");
  await expectAccessible(sue, "team");

  await roomLink(sue, "Announcements").click();
  await expect(sue.getByRole("textbox", { name: "Message to Announcements" })).toBeVisible();
  await send(sue, `${HOSTILE} ${"x".repeat(8_000)}`);
  await roomLink(ada, /Announcements.*unread/).click();
  await expect(log(ada)).toContainText("<script>alert(1)</script> javascript:alert(1) gpj.exe");
  await expect(log(ada).getByRole("link")).toHaveCount(0);
  expect(await log(ada).evaluate((element) => element.scrollWidth - element.clientWidth)).toBe(0);
  await expectAccessible(ada, "team-hostile");

  await send(sue, "x".repeat(60_000));
  await expect(sue.getByText("This message is too long.")).toBeVisible();
  await expect(composer(sue)).toHaveValue("x".repeat(60_000));
  await ada.goto(`${cluster.url}/team/team:another`);
  await expect(ada.getByText("This room does not exist, or you are not in it")).toBeVisible();
});

test("a team room pages through history, keeps drafts, and never posts twice", async ({ page, cluster, team }) => {
  const room = `team:${team.team}`;
  const ben = await apiUser(cluster.url, team.colleague);
  await ben.post(room, "The oldest message");
  for (let number = 2; number <= 105; number++) await ben.post(room, `Update ${number}`);
  await signIn(page, cluster.url, team.agent, `/team/${room}`);
  await expect(log(page).getByText("Update 105")).toBeInViewport();
  await expect(log(page)).not.toContainText("The oldest message");
  await page.getByRole("button", { name: "Show earlier messages" }).click();
  await expect(log(page)).toContainText("The oldest message");
  await expect(log(page).getByText("Update 6", { exact: true })).toBeInViewport();

  // A new message does not move a reader who has scrolled up, and stays unread.
  await ben.post(room, "Is anyone free?");
  await expect(roomLink(page, new RegExp(`${team.teamName}.* 1 unread`))).toBeVisible();
  await expect(log(page).getByText("Is anyone free?")).not.toBeInViewport();
  await page.getByRole("button", { name: "New messages below" }).click();
  await expect(log(page).getByText("Is anyone free?")).toBeInViewport();
  await expect(roomLink(page, team.teamName)).not.toContainText("unread");

  await composer(page).fill("A long draft\n".repeat(8));
  await expect(log(page).getByText("Is anyone free?")).toBeInViewport();
  await composer(page).fill("我有空");
  await composer(page).dispatchEvent("keydown", { key: "Enter", isComposing: true });
  await page.reload();
  await expect(composer(page)).toHaveValue("我有空");
  await expect(log(page)).toContainText("Is anyone free?");

  // The post is stored, but the page receives an error and cannot see the room.
  const json = { code: "internal", reason: "INTERNAL", message: "injected fault" };
  const headers = { "x-request-id": "5be1c2a07d93f648", "access-control-expose-headers": "x-request-id" };
  const failure = { status: 500, headers, json };
  await page.route("**/ListTeamMessages", (route) => route.fulfill(failure));
  await page.route("**/PostTeamMessage", (route) => route.fetch().then(() => route.fulfill(failure)), { times: 1 });
  await composer(page).press("Enter");
  const banner = page.getByRole("alert").filter({ hasText: /^Injected fault/ });
  await banner.getByText("Technical details").click();
  await expect(banner.getByText("Call ID: 5be1c2a07d93f648")).toBeVisible();
  await expect(log(page).getByRole("alert")).toContainText("Not sent.");
  await expectAccessible(page, "team-failed");
  const retried = page.waitForResponse("**/PostTeamMessage");
  await page.getByRole("button", { name: "Try again" }).click();
  expect((await retried).ok()).toBe(true);
  await page.unroute("**/ListTeamMessages");
  await expect(page.getByRole("alert")).toHaveCount(0);
  await expect(log(page).getByText("我有空")).toHaveCount(1);
  const { messages } = await ben.api("TeamChatService/ListTeamMessages", { room, afterNumber: 106 });
  expect(messages.map(({ text }) => text)).toEqual(["我有空"]);
});
