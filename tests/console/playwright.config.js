import { defineConfig } from "@playwright/test";

export default defineConfig({
  testMatch: "*.spec.js",
  // Each test needs a cluster and a browser, and CI machines have two cores.
  workers: 1,
  forbidOnly: true,
  // Only ends a test that hangs. Each action and assertion has its own limit.
  timeout: 240_000,
  expect: { timeout: 20_000 },
  reporter: "list",
  use: {
    viewport: { width: 1440, height: 900 },
    locale: "en-US",
    timezoneId: "Europe/Berlin",
    actionTimeout: 20_000,
    screenshot: "only-on-failure",
    launchOptions: { executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args: ["--disable-gpu"] },
  },
});
