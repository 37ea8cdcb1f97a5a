import "../../admin/admin.css";

import { useId, useState } from "react";
import { Link, useLocation } from "wouter";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { tenantIdIn } from "#sdk/index.ts";
import { TimeField } from "../../admin/plan.tsx";
import { idOf } from "../../admin/values.tsx";
import { useMissingScope } from "../../auth/session.ts";
import { FilterBox } from "../../filter/filter-box.tsx";
import { href } from "../../lib/url-state.ts";
import { Button } from "../../ui/button.tsx";
import { ErrorNotice } from "../../ui/feedback.tsx";
import { Segmented, TextField } from "../../ui/forms/fields.tsx";
import { Message } from "../../ui/message.tsx";
import { Page } from "../../ui/page.tsx";
import { Loaded, Panel } from "../../ui/panel.tsx";
import { UnsavedGuard } from "../../ui/forms/unsaved-guard.tsx";
import { type Kind, KINDS } from "../destinations/kinds.ts";
import { type Draft, draftOf, type FieldsProps } from "../destinations/draft.ts";
import { BacklogStays } from "./backlog-stays.tsx";
import { DroppedSource } from "./dropped-source.tsx";
import { ExpectationFields } from "./expectations.tsx";
import { Preview } from "./preview.tsx";
import { RetryFields } from "./retry.tsx";
import { SaveWarnings } from "./save-warnings.tsx";
import { FilterWarnings } from "./filter-warnings.tsx";
import { UnorderedSources } from "./unordered-sources.tsx";
import { useOriginal, useSubscriptionForm, type WritableField } from "./use-form.ts";
import { SecretDialog } from "../secret.tsx";

const CHOICES: readonly { value: Kind | "none"; label: string }[] = [
  ...Object.entries(KINDS).map(([value, { label }]) => ({ value: value as Kind, label })),
  { value: "none", label: "None" },
];

/** The form for a new subscription or, given a name, for an existing one. */
export default function SubscriptionForm({
  name,
  filter,
}: {
  readonly name: string;
  readonly filter: string;
}) {
  const query = useOriginal(name);
  if (name === "") return <Form initial={{ ...draftOf(), filter }} />;
  const subscription = query.data;
  if (subscription !== undefined) return <Form original={subscription} initial={draftOf(subscription)} />;
  return (
    <Page title="Edit" parent={{ label: idOf(name), href: href("/subscriptions", { name }) }}>
      <Loaded query={query}>{() => null}</Loaded>
    </Page>
  );
}

function Form(props: { readonly initial: Draft; readonly original?: Subscription }) {
  const { original } = props;
  const [draft, setDraft] = useState(props.initial);
  const [, navigate] = useLocation();
  const formId = useId();
  const tenant = original && tenantIdIn(original.name);
  const back = href("/subscriptions", { name: original?.name });
  const open = (name: string): void => navigate(href("/subscriptions", { name }), { replace: true });
  const paths: Record<WritableField, string | string[] | undefined> = {
    description: "description",
    filter: "filter",
    ordered: undefined,
    retry: draft.hasDestination ? "retry" : undefined,
    destination: draft.hasDestination ? draft.kind : undefined,
    delay: "delay",
    lateAfter: "late_after",
    failureEvents: "failure_events",
    expectEvery: "expect_every",
    expect: original?.expect && ["expect.filter", "expect.within", "expect.match"],
  };
  const form = useSubscriptionForm({
    original,
    draft,
    draftOf,
    change: (changes) => setDraft((current) => ({ ...current, ...changes })),
    paths: Object.values(paths).flatMap((path) => path ?? []),
    done: "Subscription saved.",
    onSaved: open,
  });
  const { fields, problems, violations, error, warnings, isSaving, saved, onSubmit } = form;
  return (
    <Page
      title={original ? "Edit" : "New subscription"}
      parent={{ label: original ? draft.id : "Subscriptions", href: back }}
      actions={
        <>
          <Link className="button button-default" href={back}>
            Cancel
          </Link>
          <Button
            type="submit"
            form={formId}
            variant="primary"
            scope="subscriptions.write"
            disabledReason={useMissingScope("events.read")}
            busy={isSaving}
          >
            {original ? "Save changes" : "Create subscription"}
          </Button>
        </>
      }
    >
      <ErrorNotice
        error={
          problems.length > 0
            ? "Correct the marked fields below."
            : (error ?? (violations.join("\n") || null))
        }
      />
      {form.conflicts}
      {form.isUnsaved && <UnsavedGuard />}
      <SaveWarnings warnings={warnings} />
      <div className="admin-split">
        <form id={formId} className="stack" onSubmit={onSubmit}>
          <EventFields {...fields} original={form.original} tenant={tenant} />
          {(fields.isNew || draft.hasDestination) && <DestinationFields {...fields} />}
          {tenant === undefined && <ExpectationFields {...fields} />}
        </form>
        <Preview draft={draft} tenant={tenant} />
      </div>
      {saved?.newSecret && (
        <SecretDialog secret={saved.newSecret} note={saved.note} onDone={() => open(saved.name)} />
      )}
    </Page>
  );
}

function DestinationFields(fields: FieldsProps) {
  const { draft, isNew, change } = fields;
  const { label, Fields, CredentialFields } = KINDS[draft.kind];
  return (
    <>
      <Panel
        title={isNew ? "Destination" : `${label} destination`}
        actions={
          isNew && (
            <Segmented
              label="Kind of destination"
              options={CHOICES}
              value={draft.hasDestination ? draft.kind : "none"}
              onChange={(kind) =>
                change(kind === "none" ? { hasDestination: false } : { hasDestination: true, kind })
              }
            />
          )
        }
      >
        {draft.hasDestination ? (
          <Fields {...fields} />
        ) : (
          <p className="muted">
            Nothing is delivered. Weir only warns when the events that you expect do not come.
          </p>
        )}
      </Panel>
      {draft.hasDestination && (
        <>
          {CredentialFields && <CredentialFields {...fields} />}
          <RetryFields {...fields} />
          {draft.ordered && <UnorderedSources filter={draft.filter} />}
        </>
      )}
    </>
  );
}

function EventFields({
  draft,
  isNew,
  change,
  errorAt,
  original,
  tenant,
}: FieldsProps & { readonly original: Subscription | undefined; readonly tenant: string | undefined }) {
  const filterError = errorAt("filter");
  return (
    <Panel title="Subscription">
      <div className="field-row">
        <TextField
          mono
          label="ID"
          placeholder="billing-sync"
          disabled={!isNew}
          value={draft.id}
          onChange={(id) => change({ id })}
          error={errorAt("subscription_id")}
        />
        <TextField
          label="Description"
          placeholder="Optional"
          value={draft.description}
          onChange={(description) => change({ description })}
          error={errorAt("description")}
        />
      </div>
      <div className="field">
        <label>Filter</label>
        <FilterBox label="Filter" value={draft.filter} onChange={(filter) => change({ filter })} />
        <p className={filterError === undefined ? "muted" : "text-danger"}>
          {filterError === undefined ? (
            `Applies to events ${draft.startTime ? "from the start time" : "stored from now"} on. An empty filter matches every event.`
          ) : (
            <Message text={filterError} />
          )}
        </p>
        <DroppedSource stored={original?.filter ?? ""} filter={draft.filter} />
        {original && <BacklogStays stored={original} filter={draft.filter} />}
        <FilterWarnings filter={draft.filter} tenant={tenant} />
      </div>
      {tenant === undefined && (draft.hasDestination || (isNew && draft.expectsFollowUp)) && (
        <div className="field-row">
          {isNew && (
            <TimeField
              label="Start time"
              hint={`Optional. Also ${draft.hasDestination ? "delivers" : "checks"} the stored events from then on.`}
              value={draft.startTime}
              onChange={(startTime) => change({ startTime })}
              error={errorAt("start_time")}
            />
          )}
          {draft.hasDestination && (
            <TextField
              label="Delay"
              placeholder="None"
              hint={
                isNew
                  ? "Such as 24h. Each event is delivered this much later."
                  : "Such as 24h. A change affects only new deliveries."
              }
              value={draft.delay}
              onChange={(delay) => change({ delay })}
              error={errorAt("delay")}
            />
          )}
        </div>
      )}
    </Panel>
  );
}
