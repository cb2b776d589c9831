// The step "Add chat to your site".

import { html } from "../../lib/preact.js";
import { accountsOf } from "../channels/accounts.js";
import { WidgetForm, loadWidget } from "../widgets.js";

/** @type {import("../step.js").Step} */
export const step = {
  async progress({ config }) {
    const widgets = await Promise.all(accountsOf(config, "chat").map(loadWidget));
    const enabled = widgets.filter(({ settings }) => settings?.enabled);
    const sites = enabled.flatMap(({ settings }) => settings?.allowedOrigins ?? []);
    const summary = sites.map((origin) => origin.replace(/^https?:\/\//, "")).join(", ");
    // A widget appears only on the sites that it names.
    return { isDone: sites.length > 0, summary: summary || undefined };
  },
  // Saving stays on the step, because the line to copy appears only then.
  View: ({ routing, onDone, onChange }) =>
    html`<${WidgetForm} account=${accountsOf(routing.config, "chat")[0]} onDone=${onChange} onContinue=${onDone} />`,
};
