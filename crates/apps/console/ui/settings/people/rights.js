// What a person may do: their role, their agent and a supervisor's limits.

import { me, startSession } from "../../app/session.js";
import { connection, newId } from "../../lib/api/connection.js";

/** @typedef {Pick<auth.User, "name" | "role" | "agent" | "sites" | "queues">} Rights */

/** Drops the limits of a role that cannot have any. @param {Rights} rights */
export function limitsOf({ role, sites, queues }) {
  return role === "ROLE_SUPERVISOR" ? { sites, queues } : {};
}

/** A change applies to existing tokens, so the user's own change needs no new sign-in. @param {string} name */
export async function refreshIfOwn(name) {
  if (name === me().name)
    startSession({ token: connection.token, ...(await connection.call("AuthService/GetIdentity", {})) });
}

/** Replaces a user's role, agent and limits. @param {Rights} rights */
export async function setRights(rights) {
  const { name, role, agent } = rights;
  await connection.call("UserService/UpdateUser", { requestId: newId(), name, role, agent, ...limitsOf(rights) });
  await refreshIfOwn(name);
}
