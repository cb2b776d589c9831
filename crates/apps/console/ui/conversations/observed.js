// A conversation that the user does not own, because they monitor it, or were consulted or mentioned in it.

import { navigate, route } from "../app/router.js";
import { hasRole } from "../app/session.js";
import { TranslatedTranscript } from "../assist/translation.js";
import { Empty, ErrorBanner, errorText, whenLoaded } from "../components/states.js";
import { plain } from "../components/text.js";
import { CallbackCard } from "../inbox/callback.js";
import { ChannelWarning, ReplyLimits, currentChannel, useDelivery } from "../inbox/delivery.js";
import { invitations } from "../inbox/invitations.js";
import { useTicketPage } from "../inbox/ticket/page.js";
import { MonitorButtons, useCalls } from "../inbox/voice/cards.js";
import { isPhoneLine } from "../inbox/voice/softphone.js";
import { duration } from "../lib/format.js";
import { agentName, queueName, siteName } from "../lib/names.js";
import { html, useEffect, useMemo } from "../lib/preact.js";
import { ReviewButton } from "../quality/start.js";
import { Actions } from "./actions.js";
import { CallHistory } from "./calls.js";
import { Composer } from "./composer.js";
import { Details } from "./details.js";
import { Invitation } from "./invitation.js";
import { t } from "./messages.js";
import { useTranscript, withReplies } from "./reader.js";
import { StateBadge, customerName, hasEnded, isLive } from "./summary.js";

/** @typedef {{reading: import("./reader.js").Reading, onChange: () => void}} Props */

/** @param {Props & {delivery?: channels.GetDeliveryResponse, calls: voice.Call[]}} props */
function Header({ reading: { conversation }, delivery, calls, onChange }) {
  const { agent, queue, site, ageMs } = conversation;
  const age = t(hasEnded(conversation) ? "lasted" : "openFor", { duration: duration(ageMs) });
  const facts = [
    currentChannel(conversation, delivery),
    agentName(agent),
    queueName(queue),
    siteName(site),
    age,
  ].filter(Boolean);
  return html`<header class="bar">
    <div class="grow">
      <div class="row"><h2 class="clip">${plain(customerName(conversation))}</h2><${StateBadge} conversation=${conversation} /></div>
      <p class="clip muted sm">${facts.map((fact, at) => html`${at > 0 && " · "}${plain(fact)}`)}</p>
    </div>
    ${hasRole("ROLE_SUPERVISOR") && html`<${MonitorButtons} conversation=${conversation} calls=${calls} />`}
    ${hasRole("ROLE_SUPERVISOR") && html`<${ReviewButton} conversation=${conversation} /><${Actions} conversation=${conversation} onDone=${onChange} />`}
  </header>`;
}

/** @param {Props & {error?: import("../lib/connect.js").ApiError}} props */
function Panes({ reading, error, onChange }) {
  const { conversation, items, notes } = reading;
  const { conversationId, language, asynchronous } = conversation;
  const entries = useTicketPage(conversationId).data?.entries;
  const isPhone = isPhoneLine(conversation.account);
  const calls = useCalls(isPhone ? [conversationId] : [], conversation.state, !hasEnded(conversation));
  const query = useDelivery(asynchronous && !isPhone ? { conversationId } : undefined, entries);
  const delivery = query.data;
  const transcript = useMemo(() => {
    /** @type {Map<Int64, tickets.ReplyDelivery>} */
    const replies = new Map();
    for (const entry of entries ?? [])
      if (entry.delivery && entry.conversationId === conversationId)
        replies.set(entry.conversationSequence, entry.delivery);
    return html`<${TranslatedTranscript} conversation=${conversation} items=${withReplies(reading, entries)} notes=${notes}
      changes=${delivery?.changes} replies=${replies} />`;
  }, [items, notes, language, asynchronous, delivery, entries]);
  // An agent's access ends with the consultation.
  const leave = () =>
    hasRole("ROLE_SUPERVISOR") || navigate(`/${route.peek().segments.slice(0, -1).join("/")}${location.search}`);
  return html`<section class="observed-thread" aria-label=${t("conversation")}>
      <${Header} reading=${reading} delivery=${delivery} calls=${calls.calls} onChange=${onChange} />
      <${ErrorBanner} error=${error} />
      <${Invitation} conversationId=${conversationId} onLeave=${leave} />
      ${isPhone && html`<${CallHistory} conversation=${conversation} shownNotes=${reading.notes} calls=${calls} />`}
      ${asynchronous && !isPhone && html`<${CallbackCard} conversationId=${conversationId} version=${items.length} />`}
      ${transcript}
      ${isLive(conversation) && html`<${ChannelWarning} query=${query} entries=${entries ?? []} /><${ReplyLimits} delivery=${delivery} />`}
      <${Composer} conversation=${conversation} onSent=${onChange} />
    </section>
    <${Details} conversation=${conversation} />`;
}

/** @param {{id: string}} props */
function Observed({ id }) {
  const query = useTranscript(id);
  // An invitation gives access to a conversation that was refused before.
  const invitedMs = invitations.value.find(({ conversationId }) => conversationId === id)?.wallMs;
  useEffect(() => void (invitedMs && query.error && query.reload()), [invitedMs]);
  if (query.error?.reason === "CONVERSATION_NOT_FOUND" || query.error?.reason === "FIELD_INVALID") {
    const text = query.error.reason === "FIELD_INVALID" ? t("idFormat") : errorText(query.error);
    return html`<${Empty} icon="search" tone="neutral" title=${t("notAvailable")} text=${text} />`;
  }
  return whenLoaded(
    query,
    (reading) => html`<${Panes} reading=${reading} error=${query.error} onChange=${query.reload} />`,
  );
}

/** The middle and right panes of a screen. @param {{id: string}} props */
export function ObservedConversation({ id }) {
  return html`<div class="observed"><${Observed} key=${id} id=${id} /></div>`;
}
