// How the form that connects a mailbox reads settings and typed server names.

import assert from "node:assert/strict";
import { test } from "node:test";

import { initialValues, withPlainHost } from "../../../../crates/apps/console/ui/settings/email/values.js";

test("a pasted server address gives the host, the port and the encryption", () => {
  assert.deepEqual(withPlainHost("smtp", { smtp_host: " smtps://mail.example.com:465/ ", smtp_security: "starttls" }), {
    smtp_host: "mail.example.com",
    smtp_port: "465",
    smtp_security: "tls",
  });
  assert.deepEqual(withPlainHost("imap", { imap_host: "2001:db8::1" }), { imap_host: "2001:db8::1" });
});

test("signing in again keeps a shared mailbox and its transport", () => {
  const options = {
    address: "help@acme.test",
    smtp_username: "grace@acme.test",
    oauth_token_url: "https://login.example/token",
    graph_url: "https://graph.example/v1.0",
  };
  const { provider, sharedAddress, useImap } = initialValues({ options }, "support", "en", "Acme");
  assert.deepEqual([provider, sharedAddress, useImap], ["microsoft", "help@acme.test", false]);
});
