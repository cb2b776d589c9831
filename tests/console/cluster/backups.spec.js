// Backups, a restore and single-node clusters, with real processes.

import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

import { BINARY } from "../support/cluster.js";
import { PASSWORD, expect, expectAccessible, newId, openScreen, signIn, test as base } from "../support/fixtures.js";
import { run, startProcesses } from "../support/processes.js";

const test = base.extend({
  /** Starts a one-node cluster, which `create` sets up. */
  startNode: async ({}, use) => {
    const nodes = [];
    await use(async (create) => {
      nodes.push(await startProcesses({ sites: ["fra"], create }));
      await expect
        .poll(
          async () => (await nodes.at(-1).api("ClusterService/GetStatus")).groups.filter(({ leader }) => leader).length,
        )
        .toBe(2);
      return nodes.at(-1);
    });
    await Promise.all(nodes.map((node) => node.stop()));
  },
  /** A single-node cluster with the admin `ada`. */
  node: async ({ startNode }, use) => {
    const node = await startNode((flags) => run("init", "--single-node", "--name", "acme", ...flags));
    await node.api("UserService/AddUser", {
      requestId: newId(),
      name: "ada",
      displayName: "Ada Lovelace",
      role: "ROLE_ADMIN",
      password: PASSWORD,
    });
    await use(node);
  },
  directory: async ({}, use) => {
    // The space makes the restore command need quotes.
    const directory = await mkdtemp(join(tmpdir(), "antiphon backups-"));
    await use(directory);
    await rm(directory, { recursive: true, force: true });
  },
});

const summary = (page) => page.getByRole("region", { name: "State of the backups" });
const panel = (page, name) => page.getByRole("region", { name, exact: true });
const newest = (page) => panel(page, "List of backups").getByRole("row").nth(1);
const press = (scope, name) => scope.getByRole("button", { name, exact: true }).click();

async function chooseAction(page, name) {
  await newest(page).getByRole("button").click();
  await page.getByRole("menuitem", { name }).click();
}

test("an admin schedules the data export, and saves its results as CSV", async ({ page, directory, node }) => {
  await signIn(page, node.url, "ada", "/settings/export");
  await page.getByRole("link", { name: "Configure" }).click();
  await panel(page, "Default destination").getByLabel("Path").fill(directory);
  await press(page, "Save");
  await expect(page.getByRole("row", { name: /\(c1\)/ })).toContainText("Complete");
  await expectAccessible(page, "data-export");
  expect(await readFile(join(directory, "segments/c1/header.csv"), "utf8")).toMatch(/^conversation_id,/);

  const [download] = await Promise.all([page.waitForEvent("download"), press(page, "Download as CSV")]);
  const csv = await readFile(await download.path(), "utf8");
  expect(csv).toMatch(/^\ufeff"Data from","Status",/);
  expect(csv).toMatch(/\(c1\)","Complete","\d{4}-\d\d-\d\d \d\d:\d\d:\d\d",/);
});

test("the admin of a single node is warned, configures backups and verifies one", async ({ page, directory, node }) => {
  test.slow();
  await signIn(page, node.url, "ada", "/settings/start");
  await expect(page.getByText("0 of 5 done")).toBeVisible();
  await expect(page.getByText("Everything is stored on one server.")).toBeVisible();
  await expectAccessible(page, "single-node-setup");
  await page.getByRole("link", { name: "Opening hours" }).click();
  await press(page, "Save and continue");
  await expect(page.getByText("1 of 5 done")).toBeVisible();
  await openScreen(page, "Insights", "Wallboard");
  await expect(panel(page, "Sites")).toContainText("Serving");
  await expectAccessible(page, "single-node-wallboard");
  await page.getByRole("link", { name: "Cluster", exact: true }).click();
  await expect(page.getByRole("status", { name: "Summary" })).toContainText("one node and has no redundancy");
  await expect(page.getByRole("button", { name: "Run a drill" })).toBeDisabled();
  const { nodes } = await node.api("ClusterService/GetStatus");
  await expect(panel(page, "Versions").getByRole("row", { name: nodes[0].node })).toContainText(nodes[0].version);
  await expect(panel(page, "Versions")).toContainText("Finalized");
  await expect(summary(page)).toContainText("Backups are not configured.");
  await expectAccessible(page, "single-node-cluster");

  await page.getByRole("link", { name: "Open backups" }).click();
  await expect(page.getByRole("button", { name: "Back up now" })).toBeDisabled();
  await page.getByRole("link", { name: "Configure" }).click();
  await panel(page, "Default destination").getByLabel("Path").fill(join(directory, "main"));
  await page.getByLabel("Time between backups").selectOption("6 hours");
  await panel(page, /^Cell .*\(c1\)/)
    .getByLabel("Storage")
    .selectOption("Directory");
  await panel(page, /^Cell .*\(c1\)/)
    .getByLabel("Path")
    .fill(join(directory, "cell"));
  await expectAccessible(page, "backups-configure");
  await press(page, "Save");

  await expect(summary(page)).toContainText(/has not been backed up yet.*Next backup:/);
  expect((await node.api("BackupService/GetBackupSettings")).settings).toMatchObject({
    intervalMs: "21600000",
    unencrypted: false,
  });
  await press(page, "Back up now");
  await expect(newest(page)).toContainText(/Complete.*Ada Lovelace/);
  await expect(summary(page)).toContainText("Backups are up to date.");
  await chooseAction(page, "Verify");
  await expect(newest(page)).toContainText("Passed");
  await expectAccessible(page, "backups");
  await chooseAction(page, "Details");
  await expect(page.getByRole("dialog").getByRole("row", { name: /^c1/ })).toContainText(join(directory, "cell"));
  await expectAccessible(page, "backups-details");
  await press(page.getByRole("dialog"), "Close");

  // The page follows the cluster's clock, so the test makes the backup older instead.
  const { backups } = await node.api("BackupService/ListBackups");
  const json = {
    backups: backups.map((backup) => ({ ...backup, startedWallMs: String(Date.now() - 13 * 3_600_000) })),
  };
  await page.route(/ListBackups$/, (route) => route.fulfill({ json }));
  await expect(summary(page)).toContainText("The last complete backup is too old.");
  json.backups[0].error = "3 attachments were unreadable and are missing";
  await expect(summary(page)).toContainText(/lacks some data.*3 attachments/);
  await page.unroute(/ListBackups$/);

  await rm(join(directory, "cell"), { recursive: true });
  await chooseAction(page, "Verify");
  await expect(summary(page)).toContainText("The last backup failed its verification.");
  await expect(summary(page)).toContainText("Last usable backup: none");
  await writeFile(join(directory, "cell"), "This is not a directory.");
  await press(page, "Back up now");
  await expect(summary(page)).toContainText("The last backup failed.");
  await expectAccessible(page, "backups-failed");
});

test("an admin restores with the copied command and a rotated key, and resumes in the browser", async ({
  page,
  directory,
  node,
  startNode,
}) => {
  const settings = { destination: { url: directory }, keepLast: 5 };
  await node.api("BackupService/SetBackupSettings", { requestId: newId(), settings });
  await signIn(page, node.url, "ada", "/settings/backups");
  await press(page, "Rotate the key");
  await press(page.getByRole("dialog"), "Rotate the key");
  const key = await page.getByRole("group", { name: "Your new recovery key" }).locator("code").textContent();
  await press(page.getByRole("dialog"), "Close");
  await press(page, "Back up now");
  await expect(summary(page)).toContainText("Backups are not scheduled.");
  const command = await page.getByRole("group", { name: "Restore command" }).locator("code").textContent();
  await page.goto("about:blank");
  await node.kill("fra");

  const script = command.replace(/^antiphon/, '"$0"').replace("--config FILE --data DIR --site SITE", '"$@"');
  const env = { ...process.env, ANTIPHON_RECOVERY_KEY: key };
  const restored = await startNode((flags) => promisify(execFile)("sh", ["-c", script, BINARY, ...flags], { env }));
  const banner = page.getByRole("alert").filter({ hasText: "paused after a restore" });
  await signIn(page, restored.url, "ada", "/cluster");
  await expect(banner).toContainText(command.split(" ")[3]);
  await expectAccessible(page, "restored-cluster");
  await page.getByRole("link", { name: "Open backups" }).click();
  await expect(page.getByRole("heading", { name: "Recovery key" })).toBeVisible();
  await press(page, "Resume");
  await expectAccessible(page, "restored-resume");
  expect((await restored.api("BackupService/GetBackupSettings")).pausedAfterRestore).not.toBe("");
  await press(page.getByRole("dialog"), "Resume");
  await expect(banner).toBeHidden();
  expect((await restored.api("BackupService/GetBackupSettings")).pausedAfterRestore).toBe("");
});

test("the form stores an S3 destination, and keeps its secret when other settings change", async ({ page, node }) => {
  const stored = async () => (await node.api("BackupService/GetBackupSettings")).settings;
  await signIn(page, node.url, "ada", "/settings/backups/configure");
  await panel(page, "Default destination").getByLabel("Storage").selectOption("S3 bucket");
  await page.getByLabel("Bucket URL").fill("s3://acme/antiphon");
  await page.getByLabel("Endpoint").fill("http://127.0.0.1:9");
  await page.getByLabel("Allow a private host").check();
  await page.getByLabel("Access key ID").fill("FIRST");
  await page.getByLabel("Secret access key").fill("a secret");
  await page.getByLabel("Time between backups").selectOption("No schedule");
  await expectAccessible(page, "backups-s3");
  await press(page, "Save");
  await expect(summary(page)).toContainText("The cluster has not been backed up yet.");
  const { destination } = await stored();
  expect(destination).toMatchObject({
    url: "s3://acme/antiphon",
    endpoint: "http://127.0.0.1:9",
    accessKeyId: "FIRST",
    secret: expect.stringMatching(/^backup-FIRST-/),
  });
  const inUse = async () =>
    (await node.api("SecretService/ListSecrets")).secrets.find(({ name }) => name === destination.secret);
  const secret = await inUse();
  expect(secret).toMatchObject({ endpointUrl: "http://127.0.0.1:9" });

  await page.getByRole("link", { name: "Configure" }).click();
  await page.getByLabel("Access key ID").fill("SECOND");
  await press(page, "Save");
  await expect(page.getByRole("alert")).toContainText("Enter the secret access key");
  await page.getByLabel("Access key ID").fill("FIRST");
  await page.getByLabel("Endpoint").fill("http://169.254.169.254");
  await page.getByLabel("Secret access key").fill("another secret");
  await press(page, "Save");
  await expect(page.getByRole("alert")).toContainText("no public address");
  expect(await inUse()).toEqual(secret);
  await press(page, "Discard");
  await page.getByLabel("Latest backups to keep").fill("3");
  await press(page, "Save");
  await expect(summary(page)).toBeVisible();
  expect(await stored()).toMatchObject({ destination, keepLast: 3 });
});
