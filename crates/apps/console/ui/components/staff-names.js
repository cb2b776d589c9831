// The display names of users, for the places where the cluster gives only a user name.

import { me } from "../app/session.js";
import { connection } from "../lib/connection.js";
import { signal } from "../lib/preact.js";

/** @type {Map<string, import("../lib/preact.js").Signal<string>>} */
const names = new Map();

/** @param {string} user */
function lookUp(user) {
  const name = signal(user);
  names.set(user, name);
  connection.call("DeskService/GetDirectory", { query: user }).then(
    ({ colleagues }) => (name.value = colleagues.find((colleague) => colleague.user === user)?.displayName || user),
    () => names.delete(user),
  );
  return name;
}

/** Returns the user name until the directory answers. A component that calls this then renders again. @param {string} user */
export function staffName(user) {
  // The directory omits the caller.
  return user === me().name ? me().displayName || user : (names.get(user) ?? lookUp(user)).value;
}
