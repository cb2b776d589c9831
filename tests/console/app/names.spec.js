// Screens show names instead of IDs.

import { startDevCluster } from "../support/cluster.js";
import { expect, signIn, test as base } from "../support/fixtures.js";

const test = base.extend({
  demo: async ({}, use) => {
    const cluster = await startDevCluster({ demo: true });
    await use(cluster);
    await cluster.stop();
  },
});

const SETTINGS = "queues sites channels hours rules";
/** The screens other than Operations. On those with a selector, the first match is opened too. */
const SCREENS = [
  ["/inbox/all", "a.item"],
  ["/inbox/live?tab=active", "a.item"],
  ["/wallboard"],
  ...["queue", "site", "agent", "channel", "region"].map((group) => [`/reports?group=${group}`]),
  ...["/forecast", "/schedule", "/quality", "/coaching", "/surveys", "/team", "/incidents/new"].map((path) => [path]),
  ...SETTINGS.split(" ").map((section) => [`/settings/${section}`]),
  ["/settings/queues/travel-en"],
  ["/settings/users/people/mia"],
];

/** Matches a conversation's ID, and every ID of the cluster that is not also an ordinary word. */
async function idPattern(api) {
  const { names } = await api("ConsoleService/ListNames");
  const ids = names.filter(({ kind, id }) => /^NAME_KIND_(SITE|CELL)$/.test(kind) || id.includes("-"));
  expect(ids.map(({ id }) => id)).toEqual(expect.arrayContaining(["fra", "travel-en", "maya-johnson", "demo-mail"]));
  const alternatives = [String.raw`c\d+-\d+`, ...ids.map(({ id }) => id.replaceAll(".", "\\."))];
  // An ID inside a URL or an email address is not meant to be read as a name.
  return new RegExp(String.raw`(?<![\w./@-])(${alternatives.join("|")})(?![\w@-])`, "g");
}

/** Returns the visible text and the options of selects, once everything has loaded. */
async function shownText(page) {
  await expect(page.getByRole("main")).toBeVisible();
  await expect(page.getByRole("status", { name: "Loading" })).toHaveCount(0, { timeout: 30_000 });
  return [await page.locator("body").innerText(), ...(await page.locator("option").allTextContents())].join("\n");
}

test("the demo's screens show no IDs, and a queue keeps the name that its lead types", async ({ demo, page }) => {
  test.slow();
  const pattern = await idPattern(demo.api);
  await signIn(page, demo.url, "admin", "/wallboard");
  /** Changes the screen without loading the console again. */
  const visit = (path) =>
    page.evaluate(
      async (to) => (await import(new URL("router.js", document.querySelector("script").src))).navigate(to),
      path,
    );
  await expect(page.getByRole("rowheader", { name: "Travel (English)" })).toBeVisible({ timeout: 60_000 });
  for (const [path, firstRow] of SCREENS) {
    await visit(path);
    if (firstRow) await page.locator(firstRow).first().click();
    expect.soft((await shownText(page)).match(pattern), path).toBeNull();
  }
  // Three people sign in with their agent's ID, which only that column shows.
  await visit("/settings/users");
  await expect(page.getByRole("columnheader", { name: "Signs in as" })).toBeVisible();
  expect((await shownText(page)).match(pattern)).toEqual(["li-wei", "wang-fang", "zhang-min"]);

  await visit("/settings/queues?new");
  await page.getByLabel("Name", { exact: true }).fill("Rückerstattungen & Zahlungen");
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByRole("button", { name: "Actions for Rückerstattungen & Zahlungen" }).click();
  await page.getByRole("menuitem", { name: "Rename" }).click();
  await page.getByRole("dialog").getByLabel("Name").fill("退款");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("link", { name: "退款" })).toHaveAttribute("href", /ruckerstattungen-zahlungen$/);
  await page.goto(`${demo.url}/wallboard`);
  await expect(page.getByRole("rowheader", { name: "退款" })).toBeVisible();
});
