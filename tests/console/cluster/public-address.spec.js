// Loses the site behind the public address permanently, while that address still leads to it.

import { once } from "node:events";
import { connect, createServer } from "node:net";

import { acceptOffer, goReady, reply, textFile, transcript as deskTranscript } from "../support/desk.js";
import { PASSWORD, createTeam, expect, newId, signIn, test } from "../support/fixtures.js";
import { SAMPLE_ROUTING, startProcesses } from "../support/processes.js";
import { addFile, publishEmbedCode, send, transcript, widgetOf } from "../support/widget.js";

const RECOVERY_MS = 10_000;

/** Returns another origin that leads to the node at `url`, as a second DNS name does. */
async function aliasOf(url) {
  const server = createServer((client) => {
    const node = connect(new URL(url).port, "127.0.0.1");
    for (const socket of [client, node]) socket.on("error", () => client.destroy());
    client.pipe(node).pipe(client);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

async function openChat(page, address) {
  await page.goto(address);
  await widgetOf(page).getByRole("button", { name: "Open chat" }).click();
  return widgetOf(page);
}

for (const [fault, how] of Object.entries({ kill: "refuses connections", freeze: "goes silent" })) {
  test(`open pages and new visitors carry on when the public address ${how}`, async ({ page: agent, newPerson }) => {
    const cluster = await startProcesses({ routing: SAMPLE_ROUTING });
    const call = (method, request) => cluster.api(method, { requestId: newId(), ...request });
    try {
      const team = await createTeam(cluster, { site: "fra" });
      const publicUrl = await aliasOf(cluster.urls.fra);
      await call("UserService/AddUser", { name: "root", role: "ROLE_ADMIN", password: PASSWORD });
      await call("AddressService/SetPublicAddress", { url: publicUrl });
      // The pages load while no other site is within their reach.
      await call("AddressService/SetSiteAddress", { site: "sha", url: "http://127.0.0.1:2" });
      await call("AddressService/SetSiteAddress", { site: "iad", url: "http://127.0.0.1:3" });
      await signIn(agent, publicUrl, team.agent, "/inbox");
      await goReady(agent);
      const customer = await newPerson();
      const widget = await openChat(customer, await publishEmbedCode(cluster, team.account));
      await send(widget, "customer 1");
      await acceptOffer(agent);

      const sha = await aliasOf(cluster.urls.sha);
      const namesSha = async (response) =>
        response.url().endsWith("/GetConsoleInfo") && (await response.text().catch(() => "")).includes(sha);
      const learned = [agent, customer].map((page) => page.waitForResponse(namesSha));
      await call("AddressService/SetSiteAddress", { site: "sha", url: sha });
      await Promise.all(learned);
      const newPage = await publishEmbedCode(cluster, team.account);
      const idle = await newPerson();
      await idle.goto(newPage);
      await expect(widgetOf(idle).getByRole("button", { name: "Open chat" })).toBeVisible();

      await test.step("open pages recover", async () => {
        const lostMs = Date.now();
        await cluster[fault]("fra");
        // The customer's page is idle, so it must notice by itself.
        await reply(agent, "agent 1");
        await expect(transcript(widget)).toContainText("agent 1");
        console.log(`A reply arrived ${Date.now() - lostMs} ms after the loss.`);
        expect(Date.now() - lostMs).toBeLessThan(RECOVERY_MS);
      });

      // This replaces the frame, which then tries one address after another while the next steps run.
      await idle.evaluate(() => window.Antiphon.logout());

      await test.step("files and other languages load", async () => {
        await addFile(widget, textFile("boarding.txt"));
        await send(widget, "customer 2");
        const file = deskTranscript(agent).getByRole("button", { name: /boarding\.txt/ });
        await Promise.all([agent.waitForEvent("download"), file.click()]);
        await customer.evaluate(() => window.Antiphon.configure({ language: "de" }));
        await expect(widget.locator("html")).toHaveAttribute("lang", "de");
      });

      await test.step("a mail's frame loads from the cache", async () => {
        const hasMain = await agent.evaluate(async () => {
          const main = document.querySelector("script[type=module]").src;
          const { mailFrameUrl } = await import(new URL("../lib/mail-frames.js", main));
          const frame = Object.assign(document.createElement("iframe"), { src: mailFrameUrl(true), hidden: true });
          await new Promise((onload) => document.body.append(Object.assign(frame, { onload })));
          return !!frame.contentDocument?.querySelector("main");
        });
        expect(hasMain).toBe(true);
      });

      await test.step("a new visitor gets one widget, and can chat", async () => {
        const visitor = await newPerson();
        await send(await openChat(visitor, newPage), "Anyone there?");
        await expect(widgetOf(visitor).getByText("Your place in line")).toBeVisible();
        await expect(visitor.locator("iframe")).toHaveCount(1);
      });

      await test.step("a returning visitor keeps their chat at another site", async () => {
        await customer.goto(newPage);
        await expect(transcript(widget)).toContainText("agent 1");
        await expect(customer.locator("iframe")).toHaveAttribute("src", new RegExp(`^${sha}/`));
      });

      await test.step("an open page gets a new frame from another site", async () => {
        await expect(widgetOf(idle).getByRole("button", { name: "Open chat" })).toBeVisible();
        await expect(idle.locator("iframe")).toHaveAttribute("src", new RegExp(`^${sha}/`));
      });

      await test.step("signing out leads to a site that answers", async () => {
        await agent.evaluate(async () => {
          const main = document.querySelector("script[type=module]").src;
          void (await import(new URL("session.js", main))).signOut();
        });
        await expect(agent).toHaveURL(`${sha}/sign-in`);
      });

      await test.step("with no site in reach, the visitor sees a notice", async () => {
        await cluster[fault]("sha");
        await customer.goto(newPage);
        await expect(customer.getByRole("status")).toHaveText("Chat is unavailable right now.");
        if (process.env.SCREENSHOTS) await customer.screenshot({ path: "screenshots/widget-unavailable.png" });
      });
    } finally {
      await cluster.stop();
    }
  });
}

test("single sign-on moves to a site to which the provider can send the user back", async ({ page, cluster }) => {
  await page.route(`${cluster.url}/**/GetConsoleInfo`, async (route) => {
    const info = await cluster.api("ConsoleService/GetConsoleInfo");
    await route.fulfill({ json: { ...info, ssoEnabled: true } });
  });
  await page.goto(`${cluster.url}/inbox`);
  const button = page.getByRole("button", { name: /single sign-on/i });
  await button.waitFor();
  await page.route(`${cluster.url}/**`, (route) => route.abort());
  await button.click();
  await expect(page).toHaveURL((url) => url.origin !== cluster.url && url.pathname === "/inbox");
});
