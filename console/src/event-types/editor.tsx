import { createClient } from "@connectrpc/connect";
import { useMutation } from "@tanstack/react-query";
import { ListChecks, WandSparkles } from "lucide-react";
import { useState } from "react";
import { useLocation } from "wouter";

import { type CheckEventsResponse, type EventType, EventTypeService } from "#sdk/event-types.ts";
import { ActionButton } from "../admin/action-button.tsx";
import { EventName } from "../admin/values.tsx";
import { queryClient, transport } from "../api/client.ts";
import { APP_URL } from "../api/environment.ts";
import { formatCount, plural } from "../lib/format.ts";
import { href, setParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { ErrorNotice, Notice } from "../ui/feedback.tsx";
import { Checkbox, TextArea } from "../ui/fields.tsx";
import { FormError } from "../ui/form-error.tsx";
import { Page } from "../ui/page.tsx";
import { Panel } from "../ui/panel.tsx";
import { toast } from "../ui/toast.tsx";
import { typeHref } from "./labels.tsx";

const client = createClient(EventTypeService, transport);

const close = (): void => setParams({ edit: undefined });

/** Edits the description of a type. Saving fails if someone else has changed it since the editor opened. */
export function TypeEditor({ current }: { readonly current: EventType }) {
  const [, navigate] = useLocation();
  const [draft, setDraft] = useState(current);
  const change = (changes: Partial<EventType>): void => setDraft((before) => ({ ...before, ...changes }));
  const { name, type, etag } = draft;
  const save = useMutation({
    mutationFn() {
      const eventType = { ...draft, schema: draft.schema.trim() };
      return client.updateEventType({ eventType, updateMask: { paths: ["*"] } });
    },
    async onSuccess() {
      // Otherwise the editor could be opened again on the old version.
      await queryClient.invalidateQueries();
      toast("Saved.");
      close();
    },
  });
  const actions = (
    <>
      {etag !== "" && (
        <ActionButton
          run={() => client.deleteEventType({ name, etag }).then(() => navigate("/event-types"))}
          done="The description was removed."
          warning="This removes the description, schema, example and labels of the type. Its events stay."
          scope="types.write"
        >
          Remove description
        </ActionButton>
      )}
      <Button onClick={close}>Cancel</Button>
      <Button variant="primary" scope="types.write" busy={save.isPending} onClick={() => save.mutate()}>
        Save
      </Button>
    </>
  );
  return (
    <Page title="Edit" parent={{ label: type, href: typeHref(type) }} actions={actions}>
      <FormError error={save.error} values={draft} />
      <div className="admin-split">
        <SchemaEditor name={name} schema={draft.schema} onChange={(schema) => change({ schema })} />
        <Panel title="About">
          <TextArea
            label="Description"
            rows={4}
            value={draft.description}
            onChange={(description) => change({ description })}
          />
          <TextArea
            label="Example"
            hint="The data of a made-up event, as JSON. It must match the schema."
            mono
            rows={12}
            value={draft.example}
            onChange={(example) => change({ example })}
          />
          <Checkbox
            label="Public: meant for readers outside your organisation"
            checked={draft.public}
            onChange={(checked) => change({ public: checked })}
          />
          <Checkbox
            label="Deprecated: producers should stop sending it"
            checked={draft.deprecated}
            onChange={(deprecated) => change({ deprecated })}
          />
        </Panel>
      </div>
    </Page>
  );
}

interface SchemaEditorProps {
  readonly name: string;
  readonly schema: string;
  readonly onChange: (schema: string) => void;
}

function SchemaEditor({ name, schema, onChange }: SchemaEditorProps) {
  const check = useMutation({ mutationFn: (text: string) => client.checkEvents({ name, schema: text }) });
  const infer = useMutation({
    mutationFn: (_replaced: string) => client.inferSchema({ name }),
    onSuccess: (inferred) => onChange(inferred.schema),
  });
  const actions = (
    <>
      <Button size="small" icon={WandSparkles} busy={infer.isPending} onClick={() => infer.mutate(schema)}>
        Infer
      </Button>
      <Button
        size="small"
        icon={ListChecks}
        busy={check.isPending}
        disabledReason={schema.trim() === "" ? "Write or infer a schema first." : undefined}
        onClick={() => check.mutate(schema)}
      >
        Check
      </Button>
    </>
  );
  const undo = infer.variables !== schema && (
    <Button size="small" onClick={() => onChange(infer.variables ?? "")}>
      Undo
    </Button>
  );
  return (
    <Panel title="Schema" actions={actions}>
      <ErrorNotice error={infer.error} />
      {infer.data?.schema === schema && (
        <Notice action={undo}>
          Inferred from {plural(infer.data.sampled, "event")}. Review it before you save.
        </Notice>
      )}
      {check.variables === schema && <ErrorNotice error={check.error} />}
      {check.variables === schema && check.data && <CheckResult result={check.data} />}
      <TextArea
        label="JSON Schema"
        hideLabel
        hint="Draft 2020-12 or draft-07. Infer proposes a schema from stored events, and Check validates stored events against the schema."
        mono
        rows={26}
        value={schema}
        onChange={onChange}
      />
    </Panel>
  );
}

function CheckResult({
  result: { checked, invalid, erased, examples, truncated },
}: {
  readonly result: CheckEventsResponse;
}) {
  const skipped = erased === 0 ? "" : ` Skipped ${plural(erased, "erased event")}.`;
  if (checked === 0) return <Notice>There are no stored events to check.{skipped}</Notice>;
  const events = `Checked ${truncated ? "the newest " : ""}${plural(checked, "event")}`;
  if (invalid === 0)
    return (
      <Notice tone="success">
        {events}: all valid.{skipped}
      </Notice>
    );
  return (
    <Notice tone="warning">
      <strong>
        {events}: {formatCount(invalid)} invalid.{skipped}
      </strong>
      <ul className="type-mismatches" tabIndex={0} aria-label="Invalid events">
        {examples.map(({ event, errors }, index) => (
          <li key={index}>
            {/* In a new tab, so that the draft is kept. */}
            <a href={`${APP_URL.pathname}${href("event", { name: event })}`} target="_blank" rel="opener">
              <EventName name={event} />
            </a>
            {errors.map((error) => (
              <div key={error}>{error}</div>
            ))}
          </li>
        ))}
      </ul>
    </Notice>
  );
}
