// Runs the parts of a script that needs a browser, outside the test runner.

import { setTimeout as sleep } from "node:timers/promises";

import { chromium } from "@playwright/test";

import config from "../playwright.config.js";
import { startDevCluster } from "../support/cluster.js";

const { launchOptions, viewport, locale, timezoneId } = config.use;
const TEMPORARY_REASONS = ["NOT_LEADER", "OUTCOME_UNKNOWN", "QUORUM_LOST", "RATE_LIMITED"];
const ATTEMPTS = 30;

/** Returns a client that repeats a call after a temporary failure, which a busy machine can cause. */
export function patient(api) {
  return async (method, request) => {
    for (let attempt = 1; ; attempt++) {
      try {
        return await api(method, request);
      } catch (error) {
        if (attempt === ATTEMPTS || !TEMPORARY_REASONS.includes(error.reason)) throw error;
        await sleep(500);
      }
    }
  };
}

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
      await parts[name]({ cluster: { ...cluster, api: patient(cluster.api) }, newPage });
    } catch (error) {
      console.error(error);
      process.exitCode = 1;
    }
    await Promise.all(browser.contexts().map((context) => context.close()));
    await cluster.stop();
  }
  await browser.close();
}
