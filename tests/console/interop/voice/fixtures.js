// The fixtures of the voice stories. The tests of one file share a cluster and an Asterisk.

import { spawn } from "node:child_process";
import { mkdtemp, readFile, readdir, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { addAccounts } from "../../support/channels.js";
import { kill } from "../../support/cluster.js";
import { goReady } from "../../support/desk.js";
import { test as base, createTeam, expect, signIn, watchForProblems } from "../../support/fixtures.js";
import { run } from "../../support/processes.js";
import { CARRIER_HOST, startCarrier } from "./carrier.js";
import { startHeadset } from "./headset.js";
import { RATE, toneFile } from "./tones.js";

const ASTERISK = fileURLToPath(new URL("../../../interop/voice/asterisk.sh", import.meta.url));
const PORT = Number(process.env.ANTIPHON_TEST_PORT);
/** The hotline has `PORT + 2`. */
const PORTS = { sip: PORT, ari: PORT + 1, carrier: PORT + 10, rtp: `${PORT + 100}-${PORT + 199}` };
export const ASTERISK_SIP = `127.0.0.1:${PORTS.sip}`;
const USERS = { ada: "agent", ben: "colleague", sue: "supervisor" };

let numbersUsed = 0;
/** Returns a number that no other test has, with a prefix that may be called. */
export const newNumber = () => `+1202556${String(++numbersUsed).padStart(4, "0")}`;

/** Runs the CLI as an admin, and returns its output. */
async function cli({ url }, ...flags) {
  const { stdout } = await run(...flags, "--addr", new URL(url).host, "--token", "dev");
  return stdout.trim();
}

/** Starts Frankfurt's Asterisk with the files of `antiphon voice config`, and waits until it has a controller. */
async function startAsterisk(cluster) {
  const directory = await mkdtemp(join(tmpdir(), "antiphon-voice-"));
  const ariUrl = `http://127.0.0.1:${PORTS.ari}`;
  const options = {
    dir: join(directory, "etc"),
    "ari-url": ariUrl,
    "sip-address": ASTERISK_SIP,
    address: "127.0.0.1",
    "sip-port": PORTS.sip,
    "ari-port": PORTS.ari,
    "rtp-ports": PORTS.rtp,
    node: "127.0.0.1",
    trunk: `${CARRIER_HOST}:${PORTS.carrier}`,
  };
  await cli(cluster, "voice", "config", "fra", ...Object.entries(options).map(([name, value]) => `--${name}=${value}`));
  const [, password] = (await readFile(join(options.dir, "ari.conf"), "utf8")).match(/^password\s*=\s*(\S+)/m);
  let child;
  const asterisk = {
    log: "",
    start() {
      child = spawn(ASTERISK, ["run", process.env.ASTERISK_DIR, directory], { stdio: ["ignore", "pipe", "inherit"] });
      child.stdout.on("data", (chunk) => (asterisk.log += chunk));
    },
    kill: () => kill(child),
    /** Returns the names or IDs of Asterisk's `channels`, `bridges` or `applications`. */
    async list(resource) {
      const headers = { authorization: `Basic ${btoa(`antiphon:${password}`)}` };
      const items = await (await fetch(`${ariUrl}/ari/${resource}`, { headers })).json();
      return items.map(({ id, name }) => id ?? name);
    },
    recordings: () => readdir(join(directory, "spool/recording")),
    /** Returns the length of the recordings that Asterisk has, including those in progress. */
    async secondsRecorded() {
      let bytes = 0;
      for (const name of await asterisk.recordings())
        bytes += (await stat(join(directory, "spool/recording", name))).size;
      return bytes / (2 * RATE);
    },
    async stop() {
      await kill(child);
      await rm(directory, { recursive: true, force: true });
    },
  };
  asterisk.start();
  return asterisk;
}

/** Adds a line to a team's queue. Apart from its number, which is also its caller ID, it has the default settings. */
async function addLine(cluster, team, directory) {
  const [account] = await addAccounts(cluster, team, { phone: "voice" });
  const number = newNumber();
  const set = (...flags) => cli(cluster, "voice", "line", "set", account, ...flags);
  await set("--number", number, "--caller-id", number);
  return {
    account,
    number,
    /** Replaces some fields of the line. */
    async change(fields) {
      const file = join(directory, "line.json");
      const line = JSON.parse(await cli(cluster, "voice", "line", "show", account));
      await writeFile(file, JSON.stringify({ ...line, ...fields }));
      await set("--file", file);
    },
    /** Uploads one of `TONES` as a prompt. */
    async upload(tone, seconds = 2) {
      const file = join(directory, "prompt.wav");
      await writeFile(file, toneFile(tone, seconds));
      return { audioId: await cli(cluster, "voice", "prompt", "upload", file), text: tone };
    },
    /** Returns the line's tickets, or those that match a search. */
    async tickets(query = "") {
      const filter = { conditions: { accounts: [account] }, query };
      return (await cluster.api("TicketService/ListTickets", { filter })).tickets;
    },
    waiting: async () => (await cluster.api("SupervisorService/GetQueue", { queue: team.queue })).waiting,
  };
}

/** Checks that no call, channel, bridge or capacity is left. The browsers are still open, so they cannot hide a leak. */
async function expectNothingLeft({ cluster, team, asterisk, carrier }) {
  async function leftovers() {
    const agents = [];
    for (const agent of [team.agent, team.colleague])
      agents.push((await cluster.api("SupervisorService/GetAgent", { agent })).agent);
    return {
      channels: await asterisk.list("channels"),
      bridges: await asterisk.list("bridges"),
      busyPhones: carrier.phones.filter(({ state }) => state !== "idle").map(({ number }) => number),
      busyAgents: agents.filter(({ usedUnits }) => usedUnits > 0).map(({ agent }) => agent),
    };
  }
  await expect.poll(leftovers).toEqual({ channels: [], bridges: [], busyPhones: [], busyAgents: [] });
}

export const test = base.extend({
  runningAsterisk: [
    async ({}, use) => {
      const running = {};
      await use(running);
      await running.asterisk?.stop();
    },
    { scope: "worker" },
  ],
  asterisk: async ({ runningAsterisk: running, cluster }, use, testInfo) => {
    if (running.cluster !== cluster) {
      await running.asterisk?.stop();
      Object.assign(running, { asterisk: await startAsterisk(cluster), cluster });
    }
    await use(running.asterisk);
    if (testInfo.status !== "passed") await writeFile(testInfo.outputPath("asterisk.log"), running.asterisk.log);
  },
  directory: async ({}, use) => {
    const directory = await mkdtemp(join(tmpdir(), "antiphon-voice-"));
    await use(directory);
    await rm(directory, { recursive: true, force: true });
  },
  /** The wrap-up of the team's queue. By default, the end of a call frees its agent at once. */
  wrapUp: ["on-request", { option: true }],
  team: async ({ cluster, wrapUp }, use) => use(await createTeam(cluster, { queueOptions: `wrap_up = "${wrapUp}"` })),
  line: async ({ cluster, team, directory }, use) => {
    const line = await addLine(cluster, team, directory);
    await use(line);
    // The agents of later tests must not call from this line.
    await line.change({ callerId: "" });
  },
  carrier: async ({ directory }, use) => {
    const carrier = await startCarrier({ directory, port: PORTS.carrier, asterisk: ASTERISK_SIP });
    await use(carrier);
    await carrier.stop();
  },
  /** The people of a story. When it ends, they must have left nothing behind. */
  voice: async ({ cluster, team, line, asterisk, carrier, directory }, use, testInfo) => {
    const [headsets, problems] = [[], []];
    const applications = () => asterisk.list("applications").catch(() => []);
    await expect.poll(applications, { timeout: 60_000 }).toContain("antiphon");

    async function headset(tone) {
      const person = await startHeadset(directory, tone);
      headsets.push(person);
      watchForProblems(person.page.context(), problems);
      return person;
    }
    async function staff(name, path = "/inbox") {
      const person = await headset(name);
      await signIn(person.page, cluster.urls.fra, team[USERS[name]], path);
      return person;
    }
    await use({
      cli: (...flags) => cli(cluster, ...flags),
      allowCalls: () => cli(cluster, "settings", "set", "voice", "allowed_prefixes=+1202"),
      headset,
      /** Signs `ada`, `ben` or `sue` in. */
      staff,
      /** Signs `ada` or `ben` in, and makes them ready. */
      async agent(name) {
        const person = await staff(name);
        await goReady(person.page);
        return person;
      },
      phone: (tone) => carrier.addPhone(newNumber(), tone),
      /** Calls the line from a new phone. */
      async call(tone = "caller") {
        const phone = await carrier.addPhone(newNumber(), tone);
        await phone.dial(line.number);
        return phone;
      },
    });

    try {
      if (testInfo.status === "passed") await expectNothingLeft({ cluster, team, asterisk, carrier });
      expect(problems).toEqual([]);
    } finally {
      for (const [index, { page, kill: killBrowser }] of headsets.entries()) {
        const path = testInfo.outputPath(`browser-${index}.png`);
        if (testInfo.status !== "passed" && !page.isClosed()) await page.screenshot({ path }).catch(() => {});
        await killBrowser();
      }
    }
  },
});
