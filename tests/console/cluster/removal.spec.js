// Takes access away while one of three real processes is frozen.

import { PASSWORD, expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";
import { SAMPLE_ROUTING, startProcesses } from "../support/processes.js";

/** Chooses an action in a row's menu, and confirms it. */
async function confirm(page, row, action) {
  await page.getByRole("button", { name: `Actions for ${row}` }).click();
  await page.getByRole("menuitem", { name: action, exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: action, exact: true }).click();
}

test("a removal names the node that has not confirmed it", async ({ page }) => {
  const cluster = await startProcesses({ routing: SAMPLE_ROUTING });
  try {
    for (const name of ["root", "mallory"])
      await cluster.api("UserService/AddUser", { requestId: newId(), name, role: "ROLE_ADMIN", password: PASSWORD });
    await cluster.api("ApiKeyService/CreateApiKey", { requestId: newId(), name: "bridge", scopes: ["tickets:read"] });
    await signIn(page, cluster.url, "root", "/settings/users");
    await expect(page.getByRole("row", { name: "mallory" })).toBeVisible();
    cluster.freeze("iad");

    const warning = page.getByText("not yet confirmed by these nodes: iad-n1.");
    await confirm(page, "mallory", "Remove");
    await expect(warning).toBeVisible();
    await expectAccessible(page, "settings-unconfirmed");

    await page.goto(`${cluster.url}/settings/integrations`);
    await confirm(page, "bridge", "Revoke");
    await expect(warning).toBeVisible();
  } finally {
    await cluster.stop();
  }
});
