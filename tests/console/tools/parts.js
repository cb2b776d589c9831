// Runs the parts of a script that needs a browser, outside the test runner.

import { chromium } from "@playwright/test";

import config from "../playwright.config.js";
import { startDevCluster } from "../support/cluster.js";

const { launchOptions, viewport, locale, timezoneId } = config.use;

/**
 * Runs the parts that the command line names, or all of them. Each gets a new `cluster`, and a `newPage` function that
 * opens a page in a new browser context. A part that fails sets the exit code, and the others still run.
 */
export async function runParts(parts, clusterOptions) {
  const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(parts);
  const unknown = names.find((name) => !Object.hasOwn(parts, name));
  if (unknown) throw new Error(`unknown part "${unknown}"; choose from: ${Object.keys(parts).join(", ")}`);

  const browser = await chromium.launch(launchOptions);
  const newPage = async (options) => (await browser.newContext({ viewport, locale, timezoneId, ...options })).newPage();
  for (const name of names) {
    console.error(`Running ${name}`);
    const cluster = await startDevCluster(clusterOptions);
    try {
      await parts[name]({ cluster, newPage });
    } catch (error) {
      console.error(error);
      process.exitCode = 1;
    }
    await Promise.all(browser.contexts().map((context) => context.close()));
    await cluster.stop();
  }
  await browser.close();
}
