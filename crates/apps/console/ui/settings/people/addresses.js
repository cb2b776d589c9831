// Checks the addresses of the people to invite.

/**
 * Returns the addresses of people that are also support mailboxes.
 * @param {{email: string}[]} people @param {{publicAddress: string}[]} channels
 */
export function mailboxesAmong(people, channels) {
  const mailboxes = channels.map(({ publicAddress }) => publicAddress.toLowerCase());
  return people.map(({ email }) => email.toLowerCase()).filter((email) => mailboxes.includes(email));
}
