// Checks of the console's files and of the headers that they are served with.

import { readdirSync } from "node:fs";

import { expect, test } from "./support/fixtures.js";

const UI = new URL("../../crates/apps/console/ui/", import.meta.url);

test("every text has the same placeholders in all four languages", async ({ page, cluster }) => {
  // This replaces `translator`, so that each `messages.js` exports its table.
  const body = "export const translator = (table) => table; export * from './i18n.js?real';";
  await page.route(/\/lib\/i18n\.js$/, (route) => route.fulfill({ contentType: "text/javascript", body }));
  await page.route(/\/app\/main\.js$/, (route) => route.fulfill({ contentType: "text/javascript", body: "" }));
  await page.goto(`${cluster.url}/sign-in`);
  const files = readdirSync(UI, { recursive: true }).filter((file) => file.endsWith("messages.js"));
  expect(files.length).toBeGreaterThan(8);
  const placeholders = (text) => [...new Set((text?.other ?? text).match(/\{\w+\}/g))].sort().join();
  const mismatches = [];
  for (const file of files) {
    const table = await page.evaluate(async (path) => (await import(path)).t, `/assets/${file}`);
    for (const [key, texts] of Object.entries(table)) {
      const isConsistent = ["de", "zh-Hans", "zh-Hant"].every(
        (tag) => placeholders(texts[tag]) === placeholders(texts.en),
      );
      if (!isConsistent) mismatches.push(`${file}: ${key}`);
    }
  }
  expect(mismatches).toEqual([]);
});

test("the console runs no injected script and cannot be framed", async ({ browser, cluster }) => {
  // The shared fixtures would report the violations that this test provokes.
  const page = await browser.newPage();
  await page.goto(`${cluster.url}/sign-in`);
  await expect(page.getByLabel("User name")).toBeVisible();
  await expect(page.evaluate(() => (document.body.innerHTML = "<b>injected</b>"))).rejects.toThrow(/TrustedHTML/);
  await expect(
    page.evaluate(
      () =>
        fetch("http://127.0.0.1:9/").catch(() => {}) &&
        new Promise((resolve) => {
          document.addEventListener(
            "securitypolicyviolation",
            (event) => event.effectiveDirective === "connect-src" && resolve(event.blockedURI),
          );
        }),
    ),
  ).resolves.toContain("127.0.0.1:9");

  const refused = page.waitForEvent("console", (message) => message.text().includes("frame-ancestors"));
  await page.evaluate(() => document.body.append(Object.assign(document.createElement("iframe"), { src: "/desk" })));
  await refused;
  await page.close();
});
