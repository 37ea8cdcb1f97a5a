import { use, useState } from "react";
import { Link, useLocation } from "wouter";

import { parseStoredFilter } from "#core/filter/parse.ts";
import { type Subscription, WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { type EventType } from "#sdk/event-types.ts";
import { typesNamedIn } from "#frontend/event-types/unknown-types.ts";
import { Choices } from "../../admin/plan.tsx";
import { problemsOf } from "../../filter/conditions.ts";
import { useParams } from "../../lib/url-state.ts";
import { RateField } from "../../subscriptions/destinations/limits.tsx";
import { isFifo, QueueFields } from "../../subscriptions/destinations/sqs.tsx";
import {
  SecretUrlField,
  STARTERS,
  TemplateField,
  UrlField,
} from "../../subscriptions/destinations/webhook.tsx";
import { CredentialFields } from "../../subscriptions/destinations/webhook-credentials.tsx";
import { type Draft, draftOf } from "../../subscriptions/destinations/draft.ts";
import { useDebounced } from "../../lib/use-debounced.ts";
import { SaveWarnings } from "../../subscriptions/form/save-warnings.tsx";
import { useOriginal, useSubscriptionForm } from "../../subscriptions/form/use-form.ts";
import { SecretDialog } from "../../subscriptions/secret.tsx";
import { Button } from "../../ui/button.tsx";
import { ErrorNotice, Notice } from "../../ui/feedback.tsx";
import { TextField } from "../../ui/forms/fields.tsx";
import { Page } from "../../ui/page.tsx";
import { Loaded, Panel } from "../../ui/panel.tsx";
import { UnsavedGuard } from "../../ui/forms/unsaved-guard.tsx";
import { useUnsavedWork } from "../../ui/forms/unsaved-work.ts";
import { AccountContext } from "../account.tsx";
import { useCatalogue } from "../queries.ts";
import { RequestView, withExamples } from "../request.tsx";
import { VerifyCode } from "../verify.tsx";
import { endpointHref, endpointLabel } from "./labels.tsx";
import { EVERY_TYPE, filterOf, includesType, type Selection, selectionOf } from "./selection.ts";
import { TypeTree } from "./type-tree.tsx";

const RECEIVERS = [
  { value: "server", label: "Your server", hint: "Signed JSON", url: "https://example.com/webhooks" },
  { value: "Slack", label: "Slack", hint: "To a channel", url: "https://hooks.slack.com/services/…" },
  { value: "Discord", label: "Discord", hint: "To a channel", url: "https://discord.com/api/webhooks/…" },
  {
    value: "Teams",
    label: "Teams",
    hint: "To a workflow",
    url: "The URL of a workflow that a webhook starts",
  },
  { value: "sqs", label: "Amazon SQS", hint: "To a queue", url: "" },
] as const;

type Receiver = (typeof RECEIVERS)[number]["value"];

/** Adds an endpoint, for the type in the URL if there is one, or edits the endpoint that the URL names. */
export default function EndpointFormPage() {
  const params = useParams();
  const name = params.get("name") ?? "";
  const catalogue = useCatalogue();
  const stored = useOriginal(name);
  const original = stored.data;
  const parent = {
    label: original ? endpointLabel(original) : "Endpoints",
    href: original ? endpointHref(name) : "/",
  };
  return (
    <Page title={name === "" ? "Add endpoint" : "Edit"} parent={parent}>
      <Loaded query={name !== "" && original === undefined ? { ...stored, data: undefined } : catalogue}>
        {(types) => <Form original={original} types={types} type={params.get("type")} back={parent.href} />}
      </Loaded>
    </Page>
  );
}

interface FormProps {
  readonly original: Subscription | undefined;
  readonly types: readonly EventType[];
  readonly type: string | null;
  readonly back: string;
}

function Form({ types, type, back, original }: FormProps) {
  const { format: defaultFormat } = use(AccountContext).defaults;
  const [draft, setDraft] = useState(() =>
    original ? draftOf(original) : { ...newDraft(), ...presetOf("server", defaultFormat) },
  );
  const [{ patterns, condition }, setSelection] = useState<Selection>(() =>
    original
      ? selectionOf(original.filter)
      : { patterns: [type === null ? EVERY_TYPE : { text: type, isGroup: false }], condition: "" },
  );
  const [receiver, setReceiver] = useState<Receiver>("server");
  const [, navigate] = useLocation();

  const problems = new Map<string, string>();
  const isQueue = draft.kind === "sqs";
  if (!isQueue && draft.url.trim() === "")
    problems.set("webhook.url", "Enter the URL that receives the events.");
  if (patterns.length === 0) problems.set("types", "Choose at least one event type.");
  else if (!parseStoredFilter(filterOf(patterns)).ok)
    problems.set("types", "These are too many single types for one endpoint. Choose whole groups instead.");
  const [conditionProblem] = problemsOf(condition, use(AccountContext).name);
  // A saved filter stays valid, even if it would be refused as a new one.
  const isSaved = original !== undefined && condition === selectionOf(original.filter).condition;
  if (conditionProblem !== undefined && !isSaved) problems.set("filter", conditionProblem.message);

  const unknownTypes = typesNamedIn(useDebounced(filterOf(patterns, condition))).filter(
    ({ matches }) => !types.some((each) => matches(each.type)),
  );

  const isChat = draft.format === WebhookFormat.TEMPLATE;
  const open = (name: string): void => navigate(endpointHref(name), { replace: true });
  const form = useSubscriptionForm({
    original,
    draft: { ...draft, filter: filterOf(patterns, condition) },
    draftOf(stored) {
      const selection = selectionOf(stored.filter);
      return { ...draftOf(stored), filter: filterOf(selection.patterns, selection.condition) };
    },
    change(changes) {
      setDraft((current) => ({ ...current, ...changes }));
      if (changes.filter !== undefined) setSelection(selectionOf(changes.filter));
    },
    paths: ["description", "filter", draft.kind],
    problems,
    // Chat tools do not verify signatures.
    needsSecret: !isChat,
    done: "Endpoint saved.",
    onSaved: open,
  });
  const { fields, saved } = form;
  const { change, errorAt } = fields;
  const messages = form.problems.length > 0 ? form.problems : form.violations;
  const template = useDebounced(draft.template) || draft.template;
  const sample = withExamples(types).find((each) => includesType(patterns, each.type));
  // It follows the stored version, so that someone else's changes do not arrive in a closed section.
  const hasAdvanced = form.original !== undefined && hasAdvancedSettings(form.original);
  useUnsavedWork(form.isUnsaved || form.isSaving);
  return (
    <div className="admin-split">
      <form className="stack" noValidate onSubmit={form.onSubmit}>
        <Panel title="Destination">
          {original === undefined && (
            <Choices
              label="Receiver"
              options={RECEIVERS}
              value={receiver}
              onChange={(value) => {
                setReceiver(value);
                change(presetOf(value, defaultFormat));
              }}
            />
          )}
          {isQueue ? (
            <QueueFields {...fields} />
          ) : (
            <UrlField
              fields={fields}
              type="url"
              placeholder={RECEIVERS.find(({ value }) => value === receiver)?.url}
              hint={
                draft.secretUrl
                  ? "Anyone who has this URL can post to it, so we store it encrypted and never show it again."
                  : "It must be public, and use HTTPS."
              }
            />
          )}
          {!isQueue && <SecretUrlField {...fields} />}
          {original === undefined && isFifo(draft) && (
            <Notice>
              We send related events to a FIFO queue one at a time, so that they arrive in order.
            </Notice>
          )}
          <TextField
            label="Name"
            placeholder="Optional, such as Production"
            value={draft.description}
            onChange={(description) => change({ description })}
            error={errorAt("description")}
          />
          {isChat && <TemplateField {...fields} />}
        </Panel>
        <Panel title="Events to send">
          <TypeTree
            types={types}
            patterns={patterns}
            onChange={(next) => setSelection({ patterns: next, condition })}
          />
          {errorAt("types") && <small className="text-danger">{errorAt("types")}</small>}
        </Panel>
        <details className="advanced" open={hasAdvanced || errorAt("filter") !== undefined || undefined}>
          <summary>
            Advanced: {isQueue ? "filter and rate limit" : "filter, rate limit and credentials"}
          </summary>
          <div className="stack">
            <Panel title="Filter and rate limit">
              <TextField
                mono
                label="Only events that match"
                placeholder='data.total > 100 AND data.currency = "EUR"'
                value={condition}
                onChange={(next) => setSelection({ patterns, condition: next })}
                error={errorAt("filter")}
              />
              <RateField {...fields} />
            </Panel>
            {!isQueue && <CredentialFields {...fields} />}
          </div>
        </details>
        {unknownTypes.map(({ text }) => (
          <Notice key={text} tone="warning">
            None of our event types matches {text}.
          </Notice>
        ))}
        <ErrorNotice error={messages.length > 0 ? messages.join("\n") : form.error} />
        {form.conflicts}
        {form.isUnsaved && <UnsavedGuard />}
        <SaveWarnings warnings={form.warnings} />
        <div className="row">
          <Button type="submit" variant="primary" busy={form.isSaving}>
            {original ? "Save changes" : "Add endpoint"}
          </Button>
          <Link className="button button-default" href={back}>
            Cancel
          </Link>
        </div>
      </form>
      {sample && (
        <Panel title={isQueue ? "Example message" : "Example request"} description={sample.type}>
          <RequestView
            format={draft.format}
            template={isChat ? template : ""}
            sample={{ eventType: sample.type }}
          />
        </Panel>
      )}
      {saved?.newSecret && (
        <SecretDialog
          secret={saved.newSecret}
          note={saved.note}
          help={<VerifyCode />}
          onDone={() => open(saved.name)}
        />
      )}
    </div>
  );
}

function hasAdvancedSettings(endpoint: Subscription): boolean {
  const { filter, headers, hasOAuth, hasTls, maxPerSecond } = draftOf(endpoint);
  return (
    selectionOf(filter).condition !== "" || headers.length > 0 || hasOAuth || hasTls || maxPerSecond !== ""
  );
}

/** The id starts with the time, because endpoints are listed by id. */
function newDraft(): Draft {
  const [random = 0] = crypto.getRandomValues(new Uint16Array(1));
  return { ...draftOf(), id: `ep-${Date.now().toString(36)}${random.toString(36)}`, retryAllStatuses: true };
}

function presetOf(receiver: Receiver, defaultFormat: WebhookFormat): Partial<Draft> {
  // A draft with a template is for a chat tool, so the server is left to fill in the operator's.
  const format = defaultFormat === WebhookFormat.TEMPLATE ? WebhookFormat.UNSPECIFIED : defaultFormat;
  if (receiver === "server") return { kind: "webhook", format, template: "", secretUrl: undefined };
  // The format chooses the example, and a queue gets the whole event whatever the defaults for webhooks are.
  if (receiver === "sqs")
    return { kind: "sqs", format: WebhookFormat.JSON, template: "", secretUrl: undefined };
  return { kind: "webhook", format: WebhookFormat.TEMPLATE, template: STARTERS[receiver], secretUrl: true };
}
