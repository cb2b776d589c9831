// Reads a list of email addresses as people paste it from a mail or a spreadsheet.

/** An entry ends at a separator that is not within quotes, as the comma of `"Miller, Grace"` is. */
const ENTRY = /(?:"[^"\n]*"|[^,;\n，；、])+/g;
const ADDRESS = /^[^\s@<>(),;:"]+@[^\s@<>(),;:"]+\.[^\s@<>(),;:".]+$/;

/**
 * Returns the people in a text, and the entries that have no valid address.
 * @param {string} text
 * @returns {{people: {email: string, displayName: string}[], invalid: string[]}}
 */
export function parsePeople(text) {
  const people = [];
  const invalid = [];
  for (const entry of text.normalize("NFKC").match(ENTRY) ?? []) {
    const words = entry.split(/[\s<>]+/).filter(Boolean);
    const addresses = words.filter((word) => word.includes("@")).map((word) => word.replace(/^mailto:/i, ""));
    const name = words.filter((word) => !word.includes("@")).join(" ");
    if (words.length === 0) continue;
    if (addresses.length === 0 || !addresses.every((address) => ADDRESS.test(address))) invalid.push(entry.trim());
    else if (addresses.length > 1) people.push(...addresses.map((email) => ({ email, displayName: "" })));
    else people.push({ email: addresses[0] ?? "", displayName: name.replaceAll('"', "") });
  }
  return { people, invalid };
}

/**
 * Returns the addresses of people that are also support mailboxes.
 * @param {{email: string}[]} people @param {{publicAddress: string}[]} channels
 */
export function mailboxesAmong(people, channels) {
  const mailboxes = channels.map(({ publicAddress }) => publicAddress.toLowerCase());
  return people.map(({ email }) => email.toLowerCase()).filter((email) => mailboxes.includes(email));
}
