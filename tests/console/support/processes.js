// Starts a cluster as an operator would: one `antiphon` process for each site, with its own data directory.

import { execFile, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { expect } from "@playwright/test";

import { BINARY, apiClient, kill } from "./cluster.js";

export const SAMPLE_ROUTING = fileURLToPath(new URL("../../../deploy/routing.toml", import.meta.url));
const START = { timeout: 60_000, intervals: [100] };

export const run = (...flags) => promisify(execFile)(BINARY, flags);
let nextPort = randomInt(12_000, 31_000);

/** Returns an unused address. Its port is below the ephemeral range, so an outgoing connection cannot take it. */
export async function freeAddress() {
  for (;;) {
    const port = nextPort++;
    const server = createServer().listen(port, "127.0.0.1");
    if (!(await once(server, "listening").catch(() => false))) continue;
    await once(server.close(), "close");
    return `127.0.0.1:${port}`;
  }
}

async function planNode(directory, site) {
  const [api, peer, admin] = [await freeAddress(), await freeAddress(), await freeAddress()];
  const [config, data] = [join(directory, `${site}.toml`), join(directory, site)];
  const flags = [
    "--config",
    config,
    "--data",
    data,
    "--site",
    site,
    "--api",
    api,
    "--peer",
    peer,
    "--set",
    `listen.admin=${admin}`,
    // The visitors of all tests have one address, and most of them leave their conversations open.
    "--set",
    "anonymous.conversations_per_day=0",
    "--set",
    "anonymous.open_conversations=0",
  ];
  return { site, url: `http://${api}`, peer, config, data, flags, log: "" };
}

/**
 * Creates a cluster on free loopback ports, and waits until it is healthy. With fewer than three `sites`, it serves no
 * conversations, and this waits only until the nodes respond. `routing` is the path of the first routing configuration.
 * `create(flags)` replaces `antiphon init`: it receives the first node's flags, and resolves to the command's output.
 *
 * `urls` has the address of each site, and `url` that of the first. `api` calls a running node as an admin.
 * `kill(site)` sends SIGKILL to the site's process, `restart(site)` starts it again, and `freeze(site)` sends SIGSTOP.
 */
export async function startProcesses({ sites = ["fra", "sha", "iad"], routing, create } = {}) {
  const directory = await mkdtemp(join(tmpdir(), "antiphon-console-"));
  const nodes = [];
  for (const site of sites) nodes.push(await planNode(directory, site));
  const [first, ...others] = nodes;

  async function stop() {
    await Promise.all(nodes.map(({ child }) => child && kill(child)));
    await rm(directory, { recursive: true, force: true });
  }

  try {
    const init = (flags) =>
      run("init", "--name", "acme", "--profile", "lan", ...flags, ...(routing ? ["--routing", routing] : []));
    const { stderr } = await (create ?? init)(first.flags);
    const token = (await run("token", "admin", "--data", first.data)).stdout.trim();
    const api = (method, request) => apiClient(nodes.find(({ child }) => !child.killed).url, token)(method, request);
    const health = (node) =>
      apiClient(
        node.url,
        token,
      )("ClusterService/GetStatus").then(
        (status) => status.health,
        () => undefined,
      );
    async function launch(node, ...flags) {
      node.child = spawn(BINARY, flags, { stdio: ["ignore", "ignore", "pipe"] });
      node.child.stderr.on("data", (chunk) => (node.log = (node.log + chunk).slice(-4_000)));
      await expect.poll(() => health(node), START).toBeDefined();
    }

    await launch(first, "serve", "--config", first.config);
    for (const node of others) {
      const { stdout } = await run("token", "join", "--site", node.site, "--data", first.data);
      await launch(node, "join", first.peer, "--token", stdout.trim(), ...node.flags);
    }
    if (nodes.length >= 3) await expect.poll(() => health(first), START).toBe("HEALTH_OK");
    return {
      urls: Object.fromEntries(nodes.map(({ site, url }) => [site, url])),
      url: first.url,
      setupToken: stderr.match(/--setup-token (\S+)/)?.[1],
      api,
      kill: (site) => kill(nodes.find((node) => node.site === site).child),
      restart(site) {
        const node = nodes.find((other) => other.site === site);
        return launch(node, "serve", "--config", node.config);
      },
      freeze: (site) => nodes.find((node) => node.site === site).child.kill("SIGSTOP"),
      stop,
    };
  } catch (cause) {
    await stop();
    throw new Error(`the cluster did not start\n${nodes.map(({ site, log }) => `--- ${site}\n${log}`).join("\n")}`, {
      cause,
    });
  }
}
