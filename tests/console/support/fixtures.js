// The fixtures and assertions that the browser tests share.

import { createHmac, randomUUID } from "node:crypto";

import AxeBuilder from "@axe-core/playwright";
import { test as base, expect } from "@playwright/test";

import { apiClient, extendRoutingConfig, startDevCluster } from "./cluster.js";

export { expect };
export const PASSWORD = "correct horse battery staple";
export const newId = () => randomUUID();

/** Returns what the console shows for an ID without a name, such as `Queue 3fa2b1` for `queue-3fa2b1`. */
export const shownAs = (id) => id[0].toUpperCase() + id.slice(1).replaceAll("-", " ");

/** Text that must be shown literally, without running or breaking the layout. */
export const HOSTILE = "<img src=x onerror=alert(1)><script>alert(1)</script> javascript:alert(1) \u202Egpj.exe";

/**
 * Adds a queue, a channel account with a widget, two agents and a supervisor, all with unique names, so that tests
 * can share a cluster. It removes the sample's intake rules, which would route the widget's conversations by language.
 */
export async function createTeam(
  { api, url },
  { site = "fra", region = site, queueOptions = 'wrap_up = "mandatory"' } = {},
) {
  const id = newId().slice(0, 6);
  const team = {
    queue: `queue-${id}`,
    account: `web-${id}`,
    queueName: `Queue ${id}`,
    accountName: `Web ${id}`,
    team: `team-${id}`,
    teamName: shownAs(`team-${id}`),
    agent: `ada-${id}`,
    colleague: `ben-${id}`,
    supervisor: `sue-${id}`,
  };
  const people = [
    [team.agent, "Ada Lovelace", "ROLE_AGENT"],
    [team.colleague, "Ben Okafor", "ROLE_AGENT"],
    [team.supervisor, "Sue Tanaka", "ROLE_SUPERVISOR"],
  ];
  // A queue must overflow to every agent who speaks its language, so only a private language keeps teams apart.
  const languages = `languages = { x-${id} = 1 }\n`;
  const agent = ([name, displayName]) =>
    `[agent.${name}]\nname = "${displayName}"\nsite = "${site}"\nteam = "${team.team}"\nskills = { skill-${id} = 5 }\n${languages}`;
  const { version, toml } = await api("ClusterService/GetRoutingConfig");
  const edits = [
    { path: ["skill", `skill-${id}`], valueJson: '"A test skill"' },
    { path: ["language", `x-${id}`], valueJson: '"A test language"' },
    { path: ["intake"] },
  ];
  const withSkill = (await api("ConfigEditorService/EditRoutingConfig", { toml, edits })).toml;
  await api("ClusterService/ApplyRoutingConfig", { requestId: newId(), toml: withSkill, expectedVersion: version });
  await extendRoutingConfig(
    api,
    [
      `[queue.${team.queue}]\nskills = { skill-${id} = 1 }\n${languages}${queueOptions}\n`,
      `[channel_account.${team.account}]\nchannel = "web"\nsite = "${region}"\nqueue = "${team.queue}"\n`,
      ...people.map(agent),
    ].join("\n"),
  );
  for (const [name, displayName, role] of people) {
    await api("UserService/AddUser", { requestId: newId(), name, displayName, role, password: PASSWORD, agent: name });
  }
  await api("WidgetService/SetWidgetSettings", {
    requestId: newId(),
    account: team.account,
    settings: { enabled: true },
  });

  /** Opens a conversation as a new visitor. The result's `api` calls as that visitor. */
  async function openConversation(text = "Hello", displayName = "Casey Customer") {
    const { token } = await apiClient(url)("AuthService/CreateVisitorToken", { account: team.account });
    const visitor = apiClient(url, token);
    const { conversationId } = await visitor("ConversationService/Open", { requestId: newId(), text, displayName });
    return { conversationId, api: visitor };
  }
  return { ...team, openConversation };
}

/** Signs in through the form, and opens `path`. The sample user `admin` has the password `dev`. */
export async function signIn(page, url, user, path, password = user === "admin" ? "dev" : PASSWORD) {
  await page.goto(url + path);
  await page.getByLabel("User name").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.getByRole("button", { name: "Sign in", exact: true }).click();
  await expect(page.getByRole("navigation", { name: "Main" })).toBeVisible();
}

/** Returns the current RFC 6238 code for a Base32 secret. */
export function totp(secret) {
  const bits = [...secret]
    .map((letter) => "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567".indexOf(letter).toString(2).padStart(5, "0"))
    .join("");
  const counter = Buffer.alloc(8);
  counter.writeBigUInt64BE(BigInt(Math.floor(Date.now() / 30_000)));
  const hash = createHmac("sha1", Buffer.from(bits.match(/.{8}/g).map((byte) => parseInt(byte, 2))))
    .update(counter)
    .digest();
  return String((hash.readUInt32BE(hash.at(-1) & 15) & 0x7fffffff) % 1e6).padStart(6, "0");
}

/** Returns an entry of the navigation rail. */
export const railLink = (page, name) => page.getByRole("navigation", { name: "Main" }).getByRole("link", { name });

/** Opens a screen that is a tab of one of the rail's groups. */
export async function openScreen(page, group, screen) {
  await railLink(page, group).click();
  await page.getByRole("navigation", { name: group }).getByRole("link", { name: screen }).click();
}

/** Opens the command palette, and types into it. */
export async function typeInPalette(page, text) {
  await page.keyboard.press("Control+k");
  await page.getByRole("dialog", { name: "Search and commands" }).getByRole("combobox").fill(text);
}

/** Replaces the value of a number field. In Firefox, `fill` alone appends to it. */
export async function fillNumber(field, value) {
  await field.clear();
  await field.fill(value);
}

const isFirefox = (browser) => browser.browserType().name() === "firefox";

/** Checks the page with axe-core in both themes. With SCREENSHOTS=1, it also saves `screenshots/NAME-THEME.png`. */
export async function expectAccessible(page, name) {
  const inFirefox = isFirefox(page.context().browser());
  if (inFirefox) {
    // Firefox crashes if both Playwright's sandbox and the page read this property. Without it, axe reads the attribute.
    const frames = page.frames().filter((frame) => frame.url().startsWith("http"));
    for (const frame of frames) await frame.evaluate(() => delete Element.prototype.ariaLabelledByElements);
  }
  for (const colorScheme of inFirefox ? ["light"] : ["dark", "light"]) {
    if (!inFirefox) await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `screenshots/${name}-${colorScheme}.png` });
    // A mail is its sender's content, and its frame runs no script, so axe would wait forever.
    const { violations } = await new AxeBuilder({ page }).exclude("iframe.mail-frame").analyze();
    const found = violations.flatMap(({ id, nodes }) =>
      nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`),
    );
    expect(found, `${name}, ${colorScheme}`).toEqual([]);
  }
}

/** Collects uncaught errors, alerts and Content-Security-Policy violations from every page of a context. */
export function watchForProblems(context, problems) {
  context.on("weberror", (error) => {
    const text = error.error().stack || String(error.error());
    // Firefox also reports a failed connection to another origin here, although the page handles it.
    if (!text.includes("CORS request did not succeed")) problems.push(text);
  });
  context.on("dialog", (dialog) => {
    if (dialog.type() === "beforeunload") return dialog.accept();
    problems.push(`unexpected dialog: ${dialog.message()}`);
    return dialog.dismiss();
  });
  context.on("console", (message) => {
    const text = message.text();
    if (/Content Security Policy|Trusted/.test(text) && !text.includes("frame-ancestors")) problems.push(text);
  });
}

/**
 * Drops a BiDi command that Playwright sends for every context, and that Firefox 157 and earlier refuse as unknown.
 * No option turns it off, so this uses Playwright's internals. Pages then keep the light theme.
 */
function skipMediaEmulation(browser) {
  const session = browser._connection.toImpl(browser)._browserSession;
  const send = session.send.bind(session);
  session.send = async (method, parameters) =>
    method === "emulation.setMediaFeaturesOverride" ? {} : send(method, parameters);
}

const TESTS_PER_CLUSTER = 16;

export const test = base.extend({
  browser: [
    async ({ browser }, use) => {
      if (isFirefox(browser)) skipMediaEmulation(browser);
      await use(browser);
    },
    { scope: "worker" },
  ],
  running: [
    async ({}, use) => {
      const running = {};
      await use(running);
      await running.cluster?.stop();
    },
    { scope: "worker" },
  ],
  /**
   * A three-site `antiphon dev` cluster without demo traffic. Only some tests of one file share it, because a cluster
   * accepts at most 64 configuration changes in ten minutes, and a test makes about three.
   */
  cluster: async ({ running }, use, { file }) => {
    if (running.file !== file || running.tests === TESTS_PER_CLUSTER) {
      await running.cluster?.stop();
      Object.assign(running, { cluster: await startDevCluster(), file, tests: 0 });
    }
    running.tests += 1;
    await use(running.cluster);
  },
  team: async ({ cluster }, use) => use(await createTeam(cluster)),
  /** A signal that fires when the test ends. */
  ended: async ({}, use) => {
    const controller = new AbortController();
    await use(controller.signal);
    controller.abort();
  },
  context: async ({ context }, use) => {
    const problems = [];
    watchForProblems(context, problems);
    await use(context);
    expect(problems).toEqual([]);
  },
  /** Opens a page in a new browser context, as another person would. */
  newPerson: async ({ browser }, use) => {
    const [contexts, problems] = [[], []];
    await use(async (options) => {
      const context = await browser.newContext(options);
      watchForProblems(context, problems);
      contexts.push(context);
      return context.newPage();
    });
    await Promise.all(contexts.map((context) => context.close()));
    expect(problems).toEqual([]);
  },
});
