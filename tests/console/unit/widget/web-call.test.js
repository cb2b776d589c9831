// Checks how the widget's call ends, with a fake server and a fake audio connection.

import assert from "node:assert/strict";
import { test } from "node:test";

import { ApiError } from "../../../../crates/apps/console/ui/lib/api/connect.js";
import { connection } from "../../../../crates/apps/console/ui/lib/api/connection.js";
import { signal } from "../../../../crates/apps/console/ui/vendor/signals-core.js";
import { WebCall } from "../../../../crates/apps/console/ui/widget/call/call.js";

globalThis.addEventListener = () => {};

/** Runs a call. Each handler gets the link, and answers one method. Returns the methods that were called. */
async function run({ openMicrophone = () => {}, ...handlers }, session = new AbortController()) {
  const state = signal("connecting");
  const link = {
    state,
    isOver: () => ["failed", "closed"].includes(state.value),
    close() {
      if (!link.isOver()) state.value = "closed";
    },
    fail() {
      state.value = "failed";
    },
    async connect(_, exchange) {
      openMicrophone();
      await exchange("offer");
    },
  };
  const methods = [];
  connection.call = async (path) => {
    const method = path.split("/")[1];
    methods.push(method);
    return handlers[method]?.(link) ?? { state: "CALL_STATE_TALKING" };
  };
  const call = new WebCall("c1-1", link);
  await call.run([], session.signal);
  assert.ok(link.isOver() && !call.isInProgress.value);
  return { methods, problem: call.problem.value };
}

const refuse = (reason) => () => {
  throw new ApiError({ reason });
};

test("a denied microphone starts no call", async () => {
  assert.deepEqual(await run({ openMicrophone: refuse("MICROPHONE_DENIED") }), { methods: [], problem: "denied" });
});

test("a refused call does not end another tab's call", async () => {
  assert.deepEqual(await run({ StartWebCall: refuse("CONFLICT") }), { methods: ["StartWebCall"], problem: "failed" });
});

test("hanging up while the call is being started ends it at the server", async () => {
  const result = await run({ StartWebCall: (link) => link.close() });
  assert.deepEqual(result, { methods: ["StartWebCall", "EndWebCall"], problem: undefined });
});

test("the agent's hang-up closes the audio", async () => {
  const result = await run({ GetWebCall: () => ({ state: "CALL_STATE_ENDED" }) });
  assert.deepEqual(result, { methods: ["StartWebCall", "GetWebCall"], problem: undefined });
});

test("lost audio is reported, and ends the call", async () => {
  const result = await run({ GetWebCall: (link) => link.fail() });
  assert.deepEqual(result, { methods: ["StartWebCall", "GetWebCall", "EndWebCall"], problem: "interrupted" });
});

test("signing out closes the audio, and sends nothing with the next person's token", async () => {
  const session = new AbortController();
  const { methods } = await run({ GetWebCall: () => session.abort() }, session);
  assert.deepEqual(methods, ["StartWebCall", "GetWebCall"]);
});
