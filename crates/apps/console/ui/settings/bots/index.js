// Each channel account's bot.

import { field } from "../../components/forms/draft.js";
import { icon } from "../../components/icon.js";
import { languageField } from "../../components/forms/languages.js";
import { t as common } from "../../components/messages.js";
import { PageForm, PageSection, useRevisionDraft } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { LANGUAGES, language as consoleLanguage } from "../../lib/i18n.js";
import { html, useState } from "../../lib/preact.js";
import { LIMITS, LISTS } from "../../lib/server.js";
import { t as shared } from "../messages.js";
import { settingPath } from "../search/reveal.js";
import { TryWidgetLink, loadWidget } from "../widgets.js";
import { cleanField, fieldsField } from "./fields.js";
import { t } from "./messages.js";
import { serversField } from "./tools.js";
import { TestPanel } from "./trial.js";

/** @typedef {Partial<bots.Bot> & {fields: bots.BotField[]}} Form */

const KINDS = LISTS["bots.BotKind"];
const NUMBERS = /** @type {const} */ (["thresholdPercent", "timeoutMs", "replyTokensMax", "conversationTokensMax"]);

/** @param {bots.Bot} [bot] */
const kindOf = (bot) => KINDS.find((kind) => kind === bot?.kind) ?? KINDS[0];
export const loadBots = async () => (await connection.call("BotService/ListBots", {})).bots;

/** @param {bots.Bot} [bot] @returns {Form} */
function toForm(bot) {
  // 0 selects the default, which the empty input shows as its placeholder.
  const numbers = Object.fromEntries(NUMBERS.map((name) => [name, bot?.[name] || undefined]));
  return { ...bot, ...numbers, kind: kindOf(bot), fields: bot?.fields ?? [] };
}

/** @param {Form} form */
function fromForm(form) {
  const mcpServers = form.kind === "BOT_KIND_LLM" ? form.mcpServers : [];
  return { ...form, mcpServers, fields: form.fields.map(cleanField) };
}

/** Of the texts, only those in `shown` are visible. @param {string} shown @returns {import("../../components/page.js").FieldGroup[]} */
function botGroups(shown) {
  /** @param {bots.BotKind[]} kinds */
  const only =
    (...kinds) =>
    (/** @type {unknown} */ values) =>
      kinds.includes(/** @type {bots.Bot} */ (values).kind);
  const [isLlm, isExternal] = [only("BOT_KIND_LLM"), only("BOT_KIND_WEBHOOK", "BOT_KIND_GRPC")];
  /** @param {number} placeholder @param {number} min @param {number} [max] */
  const number = (placeholder, min, max) => ({
    kind: /** @type {const} */ ("number"),
    attributes: { placeholder, min, max },
  });
  const languageName = LANGUAGES[shown] ?? shown;
  return [
    {
      title: t("answers"),
      text: t("answersText"),
      fields: [
        field("enabled", t("enable"), { kind: "flag" }),
        field("kind", t("kind"), { options: KINDS.map((kind) => [kind, t(kind)]) }),
        field("thresholdPercent", t("threshold"), {
          ...number(75, 1, 100),
          hint: t("thresholdHint"),
          when: only("BOT_KIND_BUILT_IN"),
        }),
        field("instructions", t("instructions"), { kind: "textarea", hint: t("instructionsHint"), when: isLlm }),
        field("replyTokensMax", t("replyTokens"), {
          ...number(300, 1, LIMITS["bots.Bot.reply_tokens_max.max"]),
          when: isLlm,
        }),
        field("conversationTokensMax", t("conversationTokens"), { ...number(20_000, 2), when: isLlm }),
        field("url", "URL", { hint: t("urlHint"), attributes: { type: "url", required: true }, when: isExternal }),
        field("allowPrivateHost", shared("allowPrivateHost"), { kind: "flag", when: isExternal }),
        field("secretName", t("secret"), { hint: t("secretHint"), attributes: { required: true }, when: isExternal }),
        field("timeoutMs", t("timeout"), {
          ...number(4000, 100, LIMITS["bots.Bot.timeout_ms.max"]),
          hint: t("timeoutHint"),
        }),
        field("orderLookup", t("orderLookup"), { kind: "flag", when: (values) => !isExternal(values) }),
        serversField(isLlm),
      ],
    },
    {
      title: t("handoff"),
      text: t("handoffText"),
      fields: [
        field("answerWhileWaiting", t("answerWhileWaiting"), { kind: "flag" }),
        field("ticketWhenClosed", t("ticketWhenClosed"), { kind: "flag" }),
        fieldsField({ shown, max: LIMITS["bots.Bot.fields.items"], isProcedure: false }),
      ],
    },
    {
      title: shared("textsIn", { language: languageName }),
      fields: Object.keys(LANGUAGES).flatMap((tag) => {
        const when = () => tag === shown;
        return [
          field(`texts.${tag}.greeting`, t("greeting"), { kind: "textarea", attributes: { lang: tag, rows: 2 }, when }),
          field(`texts.${tag}.suggestions`, t("suggestions"), {
            kind: "lines",
            hint: t("suggestionsHint"),
            attributes: { lang: tag },
            when,
          }),
        ];
      }),
    },
  ];
}

/** Edits the texts and the questions of one language at a time. @param {Omit<import("../../components/page.js").RevisionOptions<Form>, "groups">} props */
function BotForm(props) {
  const [shown, setShown] = useState(consoleLanguage.value);
  const groups = botGroups(shown);
  const { draft, submit } = useRevisionDraft({ ...props, groups });
  const { texts, fields } = draft.values;
  /** @param {string} tag */
  const hasText = (tag) =>
    !!(texts?.[tag]?.greeting || texts?.[tag]?.suggestions?.[0]) || fields.some(({ questions }) => questions[tag]);
  const selector = languageField({ label: t("language"), value: shown, hasText, onChange: setShown });
  const choice = { title: t("languages"), text: t("languagesText"), fields: [selector] };
  return html`<${PageForm} groups=${groups.toSpliced(1, 0, choice)} draft=${draft} submitLabel=${common("save")} onSubmit=${submit} />`;
}

/** @param {{account: string}} props */
export function Bot({ account }) {
  async function load() {
    const stored = (await loadBots()).find((other) => other.account === account);
    return { revision: stored?.revision ?? "0", settings: toForm(stored?.bot) };
  }
  /** @param {Form} form @param {Int64} revision */
  const save = (form, revision) =>
    connection.call("BotService/SetBot", { requestId: newId(), account, bot: fromForm(form), revision });
  const query = useQuery(() => Promise.all([load(), loadWidget(account)]), [account]);
  const canTry = query.data?.[0].settings.enabled && query.data[1].settings?.enabled;
  return html`<div class="row"><p class="soft grow">${t("botsText")}</p>${canTry && html`<${TryWidgetLink} account=${account} />`}</div>
    ${whenLoaded(
      query,
      ([initial]) => html`<div class="bot-layout">
        <${BotForm} initial=${initial} load=${load} save=${save} onSaved=${query.reload} />
        <${TestPanel} account=${account} isLlm=${initial.settings.kind === "BOT_KIND_LLM"} />
      </div>`,
    )}`;
}

/** Leads to the bots, each of which belongs to a channel. */
export function BotsLink() {
  const link = html`<a class="btn" href=${settingPath("/settings/channels", "bot")}>${icon("bot")}${t("setUpBot")}</a>`;
  return html`<${PageSection} title=${t("bots")} text=${t("botsText")} actions=${link} />`;
}
