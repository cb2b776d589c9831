// Checks of the headers that the console is served with.

import { methodPath } from "../../../crates/apps/console/ui/lib/api/connect.js";
import { createTeam, expect, test } from "../support/fixtures.js";

test("the console runs no injected script and cannot be framed", async ({ browser, cluster }) => {
  // The shared fixtures would report the violations that this test provokes.
  const page = await browser.newPage();
  await page.goto(`${cluster.url}/sign-in`);
  await expect(page.getByLabel("User name")).toBeVisible();
  await expect(page.evaluate(() => (document.body.innerHTML = "<b>injected</b>"))).rejects.toThrow(/TrustedHTML/);
  await expect(
    page.evaluate(
      () =>
        Object.assign(new Image(), { src: "http://127.0.0.1:9/" }) &&
        new Promise((resolve) => {
          document.addEventListener(
            "securitypolicyviolation",
            (event) => event.effectiveDirective === "img-src" && resolve(event.blockedURI),
          );
        }),
    ),
  ).resolves.toContain("127.0.0.1:9");

  const refused = page.waitForEvent("console", (message) => message.text().includes("frame-ancestors"));
  await page.evaluate(() => document.body.append(Object.assign(document.createElement("iframe"), { src: "/inbox" })));
  await refused;
  await page.close();
});

test("a long response is compressed, unless its service can return credentials", async ({ cluster }) => {
  await createTeam(cluster);
  async function encodingOf(method) {
    const headers = { "content-type": "application/json", authorization: "Bearer dev", "accept-encoding": "gzip" };
    const response = await fetch(cluster.url + methodPath(method), { method: "POST", headers, body: "{}" });
    expect((await response.text()).length).toBeGreaterThan(1_200);
    return response.headers.get("content-encoding");
  }
  expect(await encodingOf("ConsoleService/ListNames")).toBe("gzip");
  expect(await encodingOf("UserService/ListUsers")).toBeNull();
});
