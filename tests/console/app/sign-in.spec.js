// Signing in and out, roles, and the languages of the shell.

import { apiClient } from "../support/cluster.js";
import { PASSWORD, expect, expectAccessible, signIn, test, totp } from "../support/fixtures.js";

test("an agent signs in, sees only their own screens, and signs out @gate", async ({
  page,
  context,
  cluster,
  team,
}) => {
  await page.goto(`${cluster.url}/cluster`);
  await page.getByLabel("User name").fill(team.agent);
  await page.getByLabel("Password").fill("not the password");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("alert")).toHaveText("The user name, password or code is wrong.");
  await expectAccessible(page, "sign-in");

  await page.getByLabel("Password").fill(PASSWORD);
  await page.keyboard.press("Enter");
  await expect(page.getByText("This screen needs the role Admin.")).toBeVisible();
  await expect(page.getByRole("navigation", { name: "Main" }).getByRole("link")).toHaveText([
    "",
    "Inbox",
    "Customers",
    "Knowledge",
    "Team",
    "Insights",
    "Workforce",
    "Settings",
  ]);

  const otherTab = await context.newPage();
  await otherTab.goto(`${cluster.url}/team`);
  await expect(otherTab.getByRole("navigation", { name: "Main" })).toBeVisible();

  const { token } = await page.evaluate(() => JSON.parse(sessionStorage["antiphon.session"]));
  await page.bringToFront();
  await page.getByRole("button", { name: "Account of Ada Lovelace" }).click();
  await expect(page.getByRole("menuitem", { name: "Preferences" })).toBeFocused();
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("Enter");
  for (const tab of [page, otherTab])
    await expect(tab.getByRole("heading", { name: "Sign in to Antiphon" })).toBeVisible();
  // A page whose node is slow to answer opens the form at another site.
  await expect(otherTab).toHaveURL(/\/sign-in$/);
  const identity = () =>
    page.request.post(`${cluster.url}/antiphon.auth.v1.AuthService/GetIdentity`, {
      data: {},
      headers: { authorization: `Bearer ${token}` },
    });
  await expect.poll(async () => (await identity()).status()).toBe(401);
});

test("the browser's language selects the console's language", async ({ newPerson, cluster }) => {
  for (const [locale, lang, heading] of [
    ["de-AT", "de", "Bei Antiphon anmelden"],
    ["zh-CN", "zh-Hans", "登录 Antiphon"],
    ["zh-TW", "zh-Hant", "登入 Antiphon"],
  ]) {
    const page = await newPerson({ locale });
    await page.goto(`${cluster.url}/sign-in`);
    await expect(page.getByRole("heading")).toHaveText(heading);
    await expect(page.locator("html")).toHaveAttribute("lang", lang);
  }
});

test("a link cannot send a user to another site after signing in", async ({ page, cluster }) => {
  await page.goto(`${cluster.url}/sign-in?demo=admin&next=//example.com/desk`);
  await expect(page).toHaveURL(`${cluster.url}/wallboard`);
});

test("a screen whose files did not load offers a reload", async ({ page, cluster }) => {
  await page.route("**/assets/*/cluster/index.js", (route) => route.abort(), { times: 1 });
  await page.goto(`${cluster.url}/sign-in?demo=admin&next=/cluster`);
  await page.getByRole("link", { name: "Try again" }).click();
  await expect(page.getByRole("button", { name: /drill/ }).first()).toBeVisible();
});

test("an admin requires a second factor, and a supervisor enrolls it", async ({ page, newPerson, cluster, team }) => {
  const admin = await newPerson();
  await signIn(admin, cluster.url, "admin", "/settings/users");
  await admin.getByRole("button", { name: "Require a second factor" }).click();
  const dialog = admin.getByRole("dialog");
  await dialog.getByLabel("Supervisor", { exact: true }).check();
  await dialog.getByRole("button", { name: "Save", exact: true }).click();
  await expect(dialog).toBeHidden();

  await page.goto(`${cluster.url}/sign-in`);
  await page.getByLabel("User name").fill(team.supervisor);
  await page.getByLabel("Password").fill(PASSWORD);
  await page.keyboard.press("Enter");
  await expect(page.getByRole("img", { name: "QR code" })).toBeVisible();
  await expectAccessible(page, "sign-in-enrollment");
  const secret = await page.getByRole("group", { name: "Setup key" }).getByRole("code").textContent();
  await page.getByLabel("Code from").fill(totp(secret));
  await page.keyboard.press("Enter");
  await expect(page.getByRole("navigation", { name: "Main" })).toBeVisible();
});

test("signing out removes this browser from the devices that get push messages", async ({ page, cluster, team }) => {
  // A headless browser has no push service to subscribe to.
  const subscription = JSON.stringify({ user: team.agent, deviceId: "this-browser", endpoint: "" });
  await page.addInitScript((stored) => localStorage.setItem("antiphon.push", stored), subscription);
  const removed = [];
  await page.route("**/RemovePushDevice", (route) => {
    removed.push(route.request().postDataJSON().deviceId);
    return route.fulfill({ json: {} });
  });
  await signIn(page, cluster.url, team.agent, "/settings/preferences");
  await page.getByRole("button", { name: /^Account of/ }).click();
  await page.getByRole("menuitem", { name: "Sign out" }).click();
  await expect(page.getByLabel("User name")).toBeVisible();
  expect(removed).toEqual(["this-browser"]);
});

test("a sign-out is repeated until the cluster has revoked the token", async ({ page, cluster, team }) => {
  await signIn(page, cluster.url, team.agent, "/settings/preferences");
  const { token } = await page.evaluate(() => JSON.parse(localStorage.getItem("antiphon.session")));
  let attempts = 0;
  await page.route("**/SignOut", (route) => {
    attempts++;
    return route.abort();
  });
  await page.getByRole("button", { name: /^Account of/ }).click();
  await page.getByRole("menuitem", { name: "Sign out" }).click();
  await expect(page.getByRole("heading", { name: "Signing out" })).toBeVisible();
  await expectAccessible(page, "signing-out");
  expect(await page.evaluate(() => JSON.stringify([localStorage, sessionStorage]))).not.toContain(token);
  await expect.poll(() => attempts, { timeout: 15_000 }).toBeGreaterThan(6);

  await page.unroute("**/SignOut");
  await expect(page.getByLabel("User name")).toBeVisible();
  await expect(apiClient(cluster.url, token)("AuthService/GetIdentity", {})).rejects.toThrow();
});
