// Starts the real binary and calls its API.

import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

import { methodPath } from "../../../crates/apps/console/ui/lib/api/connect.js";

export const BINARY = process.env.ANTIPHON ?? fileURLToPath(new URL("../../../target/debug/antiphon", import.meta.url));

/** Returns a function that calls a unary RPC, such as `api("SupervisorService/ListQueues")`, and throws if it fails. */
export function apiClient(url, token) {
  return async (method, request = {}) => {
    const headers = { "content-type": "application/json", ...(token && { authorization: `Bearer ${token}` }) };
    const response = await fetch(url + methodPath(method), { method: "POST", headers, body: JSON.stringify(request) });
    const body = await response.json();
    if (!response.ok)
      throw Object.assign(new Error(`${method}: ${body.reason}: ${body.message}`), { reason: body.reason });
    return body;
  };
}

/** Stops a child process and waits for it to exit. */
export async function kill(child) {
  if (child.exitCode !== null || child.signalCode !== null) return;
  child.kill("SIGKILL");
  await once(child, "exit");
}

/** Starts `antiphon dev` on free ports. `urls` has the address of each site, and `url` that of Shanghai. */
export async function startDevCluster({ demo = false } = {}) {
  const flags = ["dev", "--headless", "--port", "0", ...(demo ? [] : ["--no-demo"])];
  const child = spawn(BINARY, flags, { stdio: ["ignore", "pipe", "inherit"] });
  for await (const line of createInterface(child.stdout)) {
    const urls = Object.fromEntries(
      [...line.matchAll(/(\S+) \((\w+)\)/g)].map(([, address, site]) => [site, `http://${address}`]),
    );
    if (urls.sha) return { urls, url: urls.sha, api: apiClient(urls.sha, "dev"), stop: () => kill(child) };
  }
  throw new Error("antiphon dev exited before it was ready");
}

/** Appends TOML to the active routing configuration. */
export async function extendRoutingConfig(api, addition) {
  const { version, toml } = await api("ClusterService/GetRoutingConfig");
  const request = { requestId: randomUUID(), toml: `${toml}\n${addition}`, expectedVersion: version };
  const { errors } = await api("ClusterService/ApplyRoutingConfig", request);
  if (errors.length > 0) throw new Error(JSON.stringify(errors));
}
