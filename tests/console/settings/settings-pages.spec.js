// How the settings are arranged: their pages, the search, a person's page, and the warning about the public address.

import { addAccounts } from "../support/channels.js";
import { extendRoutingConfig } from "../support/cluster.js";
import { expect, expectAccessible, newId, shownAs, signIn, test, typeInPalette } from "../support/fixtures.js";
import { connectChannels } from "../support/simulator.js";

const LAPTOP = { width: 1366, height: 657 };
const PHONE = { width: 390, height: 844 };

const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const input = (scope, label) => scope.getByLabel(label, { exact: true });
const links = (page) => page.locator(".sections").getByRole("link");
const found = (page) => page.locator("[data-found]");
const warning = (scope) => scope.locator(".banner", { hasText: "Links and embed codes name" });

async function expectLoaded(page) {
  await expect(page.locator(".content")).toBeVisible();
  await expect(page.getByRole("status", { name: "Loading" })).toHaveCount(0);
}

/** Checks that the page fits a phone, and returns to a laptop. */
async function expectFits(page, name) {
  for (const [size, viewport] of Object.entries({ phone: PHONE, laptop: LAPTOP })) {
    await page.setViewportSize(viewport);
    const overflow = await page.locator(".content").evaluate((content) => content.scrollWidth - content.clientWidth);
    expect.soft(overflow, `${name}, ${size}`).toBe(0);
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `screenshots/pages-${size}-${name}.png` });
  }
}

async function agentOf({ api }, id) {
  const { toml } = await api("ClusterService/GetRoutingConfig");
  return JSON.parse((await api("ConfigEditorService/EditRoutingConfig", { toml })).json).agent[id];
}

test.use({ viewport: LAPTOP });

test("there are at most 24 pages, and each opens and fits", async ({ page, cluster, team }) => {
  await signIn(page, cluster.url, "admin", "/settings");
  await expect(links(page).first()).toHaveText("Get started");
  const titles = await links(page).allTextContents();
  expect(titles.length).toBeLessThanOrEqual(24);
  for (const title of titles.slice(1)) {
    await links(page).getByText(title, { exact: true }).click();
    await expect(page.getByRole("heading", { level: 1 })).toHaveText(title);
    await expectLoaded(page);
    await expect(page.getByRole("button", { name: "Try again" })).toBeHidden();
    await expectFits(page, page.url().split("/").at(-1));
  }
  await links(page).getByText("Channels").click();
  await page.getByRole("link", { name: team.accountName }).click();
  const tabs = page.getByRole("navigation", { name: team.accountName }).getByRole("link");
  await expect(tabs).toHaveText(["General", "Queue and workload", "Bot", "Survey", "Callback"]);
  for (const [at, tab] of (await tabs.all()).entries()) {
    await tab.click();
    await expect(tab).toHaveAttribute("aria-current", "page");
    await expectLoaded(page);
    await expectFits(page, `channel-${at}`);
  }
  await expectAccessible(page, "settings-channel-tabs");
});

test("the search finds settings by a lead's words, in every language", async ({ page, cluster }) => {
  const wanted = ["=signature", "=chatLogo|=signature", "=password", "=holidays", "/sla", "/retention", "=autoReply"];
  const words = {
    en: ["signature", "logo", "password", "holiday", "SLA", "GDPR", "auto reply"],
    de: ["Signatur", "Logo", "Passwort", "Feiertag", "SLA", "DSGVO", "automatische Antwort"],
    "zh-Hans": ["邮件签名", "logo", "修改密码", "节假日", "SLA", "GDPR", "自动回复"],
    "zh-Hant": ["郵件簽名", "logo", "修改密碼", "國定假日", "SLA", "GDPR", "自動回覆"],
  };
  await signIn(page, cluster.url, "admin", "/settings/preferences");
  for (const [language, queries] of Object.entries(words)) {
    await page.locator("select").first().selectOption(language);
    await expect(page.locator("html")).toHaveAttribute("lang", language);
    for (const [at, query] of queries.entries()) {
      await page.getByRole("searchbox").fill(query);
      await expect.soft(links(page).first(), query).toHaveAttribute("href", new RegExp(`(${wanted[at]})$`));
    }
  }
});

test("a result leads to its setting, through a choice if several records have it", async ({ page, cluster, team }) => {
  const { mail } = await connectChannels(cluster, team);
  await connectChannels(cluster, team);
  await signIn(page, cluster.url, "admin", "/settings/queues");
  await input(page, "Find a setting").fill("signature");
  await expectLoaded(page);
  await expectFits(page, "search");
  await expectAccessible(page, "settings-search");
  await input(page, "Find a setting").press("Enter");
  const choice = page.getByRole("dialog", { name: "A mailbox's signature and logo" });
  await expect(choice).toBeVisible();
  await expectFits(page, "search-choice");
  await choice.getByRole("link", { name: shownAs(mail) }).click();
  await expect(found(page)).toHaveText("Signature");
  await expect(page).toHaveURL(`${cluster.url}/settings/channels/${mail}/signature`);
  await expectFits(page, "search-found");

  await typeInPalette(page, "whitelist");
  await expect(page.getByRole("option", { name: "Always allowed senders" })).toBeVisible();
  await page.getByRole("combobox", { name: /Search/ }).fill("lunch");
  await page.getByRole("option", { name: "Not-ready reasons" }).click();
  await expect(page.getByRole("heading", { name: "Not-ready reasons" })).toBeFocused();
  await expect(found(page)).toBeInViewport();
});

test("every setting of the search is on the page to which it leads", async ({ page, cluster, team }) => {
  test.slow();
  await connectChannels(cluster, team);
  await addAccounts(cluster, team, { line: "voice", unconnected: "email" });
  await signIn(page, cluster.url, "admin", "/settings/queues");
  const paths = await page.evaluate(async () => {
    const { pages } = await import(new URL("../settings/index.js", document.querySelector("script").src));
    return pages().map(({ path }) => path);
  });
  const settings = paths.filter((path) => path.includes("find="));
  expect(settings.length).toBeGreaterThan(50);
  const missing = [];
  for (const path of settings) {
    await page.evaluate(async (to) => {
      document.activeElement.blur();
      (await import(new URL("router.js", document.querySelector("script").src))).navigate(to);
    }, path);
    const place = page.getByRole("dialog").getByRole("link").first();
    await expect
      .poll(async () => !page.url().includes("find=") || (await place.isVisible()), { intervals: [50] })
      .toBe(true);
    if (await place.isVisible()) await place.click();
    await expect(page).not.toHaveURL(/find=/);
    if (!(await found(page).isVisible())) missing.push(path);
  }
  expect(missing).toEqual([]);
});

test("one form has a person's account, role, skills and shift", async ({ page, cluster, team }) => {
  const id = `solo-${newId().slice(0, 6)}`;
  await extendRoutingConfig(cluster.api, `[agent.${id}]\nname = "${shownAs(id)}"\nsite = "fra"\n`);
  await signIn(page, cluster.url, "admin", `/settings/users/people/${team.agent}`);
  await input(page, "Email address").fill(`${team.agent}@example.com`);
  await input(page, "Role").selectOption("Supervisor");
  await input(page, "Shift").selectOption({ index: 1 });
  const shift = await input(page, "Shift").inputValue();
  await input(page, "Chats at a time").fill("2");
  await page.getByRole("region", { name: "Skills" }).getByLabel("travel").selectOption("3");
  await expectFits(page, "person");
  await expectAccessible(page, "settings-person");
  await button(page, "Save").click();
  await expect(page.getByRole("row", { name: `${team.agent}@example.com` })).toContainText(/Supervisor.*travel 3/i);
  expect(await agentOf(cluster, team.agent)).toMatchObject({ shift, capacity: 50, skills: { travel: 3 } });

  // An agent from the routing configuration is in the same list, although no one signs in as them.
  await expect(page.getByRole("row", { name: shownAs(id) })).toContainText("Not invited");
  await expectAccessible(page, "settings-people");
  await page.getByRole("link", { name: shownAs(id) }).click();
  await page.getByRole("textbox", { name: "Team" }).fill("night");
  await button(page, "Save").click();
  await expect.poll(() => agentOf(cluster, id)).toMatchObject({ team: "night" });
});

test("a person's form keeps another admin's change, and says what a refusal left saved", async ({
  page,
  cluster,
  team,
}) => {
  const update = (name, changes) => cluster.api("UserService/UpdateUser", { requestId: newId(), name, ...changes });
  const taken = `${team.supervisor}@example.com`;
  await update(team.supervisor, { email: taken });
  await update(team.agent, { role: "ROLE_ADMIN" });
  await signIn(page, cluster.url, "admin", `/settings/users/people/${team.agent}`);
  await input(page, "Email address").fill(taken);
  await input(page, "Chats at a time").fill("3");
  await update(team.agent, { role: "ROLE_AGENT" });
  await button(page, "Save").click();
  await expect(page.getByText("The account, role and queues were not.")).toBeVisible();
  await expectFits(page, "person-refused");
  expect(await agentOf(cluster, team.agent)).toMatchObject({ capacity: 75 });

  await input(page, "Email address").fill(`${team.agent}@example.com`);
  await button(page, "Save").click();
  const row = page.getByRole("row", { name: `${team.agent}@example.com` });
  await expect(row.getByRole("cell", { name: "Agent", exact: true })).toBeVisible();
});

test("a link asks before it discards changes", async ({ page, cluster, team }) => {
  const settings = `${cluster.url}/settings`;
  await signIn(page, settings, "admin", `/channels/${team.account}/callback`);
  const tab = (name) => page.getByRole("navigation", { name: team.accountName }).getByRole("link", { name });
  const question = page.getByRole("dialog", { name: "Discard your changes?" });
  await page.getByRole("checkbox").check();
  await tab("General").click();
  await button(question, "Cancel").click();
  await expect(page.getByRole("checkbox")).toBeChecked();
  await button(page, "Save").click();
  await expect(page.getByText("No unsaved changes")).toBeVisible();

  await tab("General").click();
  await input(page, "Company name").fill("Unsaved");
  await links(page).getByText("Queues").click();
  await expectFits(page, "leave");
  await button(question, "Discard").click();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Queues");

  await page.goto(`${settings}/nothing`);
  await expect(page.getByText("This page does not exist")).toBeVisible();
  await expectFits(page, "unknown");
});

test("links that no one else can open are flagged, and the address is one click away", async ({
  page,
  newPerson,
  cluster,
  team,
}) => {
  const { mail } = await connectChannels(cluster, team);
  await signIn(page, cluster.url, "admin", `/settings/channels/${mail}/survey`);
  await expect(warning(page)).toContainText("only on the server itself");
  // `antiphon dev` is for one computer, so a page that only shows a link does not warn.
  await links(page).getByText("Company").click();
  await expect(button(page, "Change the public address")).toBeVisible();
  await expect(warning(page)).toBeHidden();

  await links(page).getByText("People").click();
  await button(page, "Invite people").click();
  const form = page.getByRole("dialog", { name: "Invite people" });
  await input(form, "Email addresses").fill(`${team.queue}@example.com`);
  await expectFits(page, "invite");
  async function setAddress(scope, address) {
    await button(scope, "Set the public address").click();
    await input(page.getByRole("dialog", { name: "Change the public address" }), "Address").fill(address);
    await page.keyboard.press("Enter");
  }
  await setAddress(form, "http://192.168.1.20:7400");
  await expect(warning(form)).toContainText("only within your own network");
  const supervisor = await newPerson();
  await signIn(supervisor, cluster.url, team.supervisor, "/incidents");
  await expect(warning(supervisor)).toContainText("Ask an admin");
  await supervisor.close();
  await page.route("https://typo.example.com/**", (route) => route.abort());
  await setAddress(form, "typo.example.com");
  await expect(warning(form)).toContainText("does not answer");

  await button(form, "Invite").click();
  const invitations = page.getByRole("dialog", { name: "Invitations" });
  await page.route("https://support.example.com/**", (route) => route.fulfill({ body: "" }));
  const asked = page.waitForResponse("https://support.example.com/**");
  await setAddress(invitations, "support.example.com");
  await asked;
  await expect(invitations.getByRole("code")).toContainText("https://support.example.com/welcome#");
  await expect(warning(invitations)).toBeHidden();
});
