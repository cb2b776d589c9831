// The scorecard forms, the sampling rules and the deadlines.

import { field } from "../components/forms/draft.js";
import { confirmAction, showForm } from "../components/forms/form-dialogs.js";
import { list } from "../components/list.js";
import { AddButton, Page, RevisionForm } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { optionsFor, queueName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { t } from "./messages.js";

const load = () => connection.call("QualityService/GetQualitySettings", {});
/** @param {Partial<quality.QualitySettings> | undefined} settings @param {Int64} revision */
const save = (settings, revision) =>
  connection.call("QualityService/SetQualitySettings", { requestId: newId(), settings, revision });

/** @param {Parameters<typeof t>[0]} name @param {number} min @param {number} max */
const amount = (name, min, max) => field(name, t(name), { kind: "number", attributes: { min, max, required: true } });

const groups = () => [
  {
    title: t("sampling"),
    text: t("samplingText"),
    fields: [
      amount("randomPercent", 0, 100),
      amount("newAgentPercent", 0, 100),
      amount("lowCsatMax", 0, LIMITS["quality.QualitySettings.low_csat_max.max"]),
      amount("longWaitSeconds", 0, 86_400),
      amount("backlogMax", 0, LIMITS["quality.QualitySettings.backlog_max.max"]),
    ],
  },
  {
    title: t("deadlines"),
    fields: [amount("appealDays", 1, LIMITS["quality.QualitySettings.appeal_days.max"])],
  },
];

/** @param {quality.ReviewForm} form @param {string[]} queues @param {(form: quality.ReviewForm) => Promise<unknown>} submit */
function editForm(form, queues, submit) {
  const questions = form.questions.map(({ text, weight, critical }) => ({
    text,
    weight: String(weight),
    critical: critical ? "1" : "",
  }));
  const columns = [
    { key: "text", label: t("question"), share: 6, attributes: { required: true, maxlength: 100 } },
    {
      key: "weight",
      label: t("weight"),
      attributes: { type: "number", required: true, min: 0, max: LIMITS["quality.ReviewQuestion.weight.max"] },
    },
    {
      key: "critical",
      label: t("critical"),
      options: /** @type {[string, string][]} */ ([
        ["", t("REVIEW_ANSWER_NO")],
        ["1", t("REVIEW_ANSWER_YES")],
      ]),
    },
  ];
  const isGeneral = form.version > 0 && form.queues.length === 0;
  showForm({
    title: form.name || t("addForm"),
    description: t("formText"),
    wide: true,
    initial: { ...form, questions },
    fields: [
      field("name", t("name"), { attributes: { required: true, maxlength: 33 } }),
      ...(isGeneral ? [] : [field("queues", t("queues"), { kind: "checks", options: optionsFor(queues, queueName) })]),
      field("questions", t("questions"), {
        kind: "rows",
        rows: {
          columns,
          addLabel: t("addQuestion"),
          max: LIMITS["quality.ReviewForm.questions.items"],
          blank: { weight: "10" },
          isOrdered: true,
        },
      }),
    ],
    submit: (values) =>
      submit({
        ...values,
        questions: values.questions.map((question) => ({
          text: question.text,
          weight: Number(question.weight),
          critical: !!question.critical,
        })),
      }),
  });
}

export function Settings() {
  const query = useQuery(load, []);
  const queues =
    useQuery((signal) => connection.call("DeskService/GetDirectory", {}, { signal }), []).data?.queues.map(
      (entry) => entry.queue,
    ) ?? [];
  const { settings, revision = "0" } = query.data ?? {};
  const forms = settings?.forms ?? [];
  const store = (/** @type {quality.ReviewForm[]} */ next) =>
    save({ ...settings, forms: next }, revision).then(query.reload);
  const add = () =>
    editForm({ name: "", version: 0, queues: [], questions: forms[0]?.questions ?? [] }, queues, (added) =>
      store([...forms, added]),
    );
  /** @param {quality.ReviewForm} form @returns {(import("../components/menu.js").MenuItem | false)[]} */
  const actions = (form) => [
    {
      label: t("edit"),
      icon: "pencil",
      onSelect: () => editForm(form, queues, (edited) => store(forms.with(forms.indexOf(form), edited))),
    },
    form.queues.length > 0 && {
      label: t("remove"),
      icon: "trash-2",
      onSelect: () =>
        confirmAction(form.name, t("formText"), t("remove"), () => store(forms.filter((other) => other !== form))),
    },
  ];
  return html`<${Page} title=${t("settings")} parent=${{ href: "/quality", title: t("quality") }}
    actions=${settings && html`<${AddButton} label=${t("addForm")} onClick=${add} />`}>
    ${whenLoaded(
      query,
      (initial) => html`<div class="stack">${list({
        label: t("forms"),
        rows: forms,
        name: (form) => form.name,
        columns: [
          [t("form"), (form) => t("formVersion", { name: form.name, version: form.version })],
          [t("queues"), (form) => form.queues.map(queueName).join(", ") || t("otherQueues")],
          [t("questions"), (form) => String(form.questions.length)],
        ],
        actions,
        empty: { icon: "badge-check", title: t("forms") },
      })}</div>
        <${RevisionForm} key=${revision} groups=${groups()} initial=${initial} load=${load} save=${save} onSaved=${query.reload} />`,
    )}
  <//>`;
}
