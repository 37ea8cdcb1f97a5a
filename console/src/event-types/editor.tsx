import { create } from "@bufbuild/protobuf";
import { useMutation } from "@tanstack/react-query";
import { ListChecks, WandSparkles } from "lucide-react";
import { useState } from "react";
import { useLocation } from "wouter";

import { type DropCount } from "#frontend/deliveries/drops.ts";
import { EventTypeSchema } from "#gen/weir/v1/event_type_pb.ts";
import { type CheckEventsResponse, type EventType } from "#sdk/event-types.ts";
import { api } from "../admin/clients.ts";
import { useDropLimit } from "../admin/use-drop-limit.ts";
import { EventName } from "../admin/values.tsx";
import { APP_URL } from "../api/environment.ts";
import { unlessNotFound } from "../api/errors.ts";
import { formatCount, plural } from "../lib/format.ts";
import { href, setParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { ConfirmDialog } from "../ui/forms/confirm-dialog.tsx";
import { ErrorNotice, Notice } from "../ui/feedback.tsx";
import { Checkbox, TextArea } from "../ui/forms/fields.tsx";
import { FormError } from "../ui/forms/form-error.tsx";
import { Page } from "../ui/page.tsx";
import { Loaded, Panel } from "../ui/panel.tsx";
import { toast } from "../ui/toast.tsx";
import { UnsavedGuard } from "../ui/forms/unsaved-guard.tsx";
import { useEdit } from "../ui/forms/use-edit.tsx";
import { useReadOnce } from "../ui/use-read-once.ts";
import { useSubmit } from "../ui/forms/use-submit.ts";
import { typeHref } from "./labels.tsx";
import { planVisibility, VisibilityChange } from "./receivers.tsx";

const client = api.eventTypes;

const close = (): void => setParams({ edit: undefined });

/** A type as it is stored. One that is unknown is blank, so that it can be described before its first event. */
async function read(name: string): Promise<EventType> {
  const found = await unlessNotFound(client.getEventType({ name }));
  const type = decodeURIComponent(name.slice(name.indexOf("/") + 1));
  return found?.eventType ?? create(EventTypeSchema, { name, type });
}

function draftOf({ description, schema, example, public: isPublic, deprecated }: EventType) {
  return { description, schema, example, public: isPublic, deprecated };
}

/** Edits the description of a type. */
export function TypeEditor({ name }: { readonly name: string }) {
  const query = useReadOnce(() => read(name), { key: name });
  if (query.data !== undefined) return <Form original={query.data} />;
  return (
    <Page title="Edit" parent={{ label: "Event types", href: "/event-types" }}>
      <Loaded query={query}>{() => null}</Loaded>
    </Page>
  );
}

function Form(props: { readonly original: EventType }) {
  const [original, setOriginal] = useState(props.original);
  const { name, type } = original;
  const [draft, setDraft] = useState(draftOf(original));
  const [dialog, setDialog] = useState<"visibility" | "remove">();
  const dismiss = (): void => setDialog(undefined);
  const change = (changes: Partial<typeof draft>): void => setDraft((before) => ({ ...before, ...changes }));
  const edit = useEdit({
    values: draft,
    valuesOf: draftOf,
    read: () => read(name),
    merge(changes, latest) {
      change(changes);
      setOriginal(latest);
    },
  });
  const withDropLimit = useDropLimit();
  const save = useSubmit({
    async run(cancelled: DropCount | undefined) {
      const { etag } = await edit.readLatest();
      const eventType = { ...draft, name, etag, schema: draft.schema.trim() };
      return withDropLimit(cancelled, (maxDroppedDeliveries) =>
        client.updateEventType({
          eventType,
          updateMask: { paths: Object.keys(draft) },
          createOnly: etag === "",
          maxDroppedDeliveries,
        }),
      );
    },
    onSuccess() {
      toast("Saved.");
      close();
    },
  });
  const actions = (
    <>
      {original.etag !== "" && (
        <Button scope="types.write" onClick={() => setDialog("remove")}>
          Remove description
        </Button>
      )}
      <Button onClick={close}>Cancel</Button>
      <Button
        variant="primary"
        scope="types.write"
        busy={save.isPending}
        onClick={() => (draft.public === original.public ? save.submit(undefined) : setDialog("visibility"))}
      >
        Save
      </Button>
    </>
  );
  const visibility = draft.public ? "public" : "private";
  return (
    <Page title="Edit" parent={{ label: type, href: typeHref(type) }} actions={actions}>
      <FormError error={save.error} values={draft} />
      {edit.conflicts}
      {edit.isDirty && !save.isPending && !save.isSuccess && dialog !== "remove" && <UnsavedGuard />}
      {dialog === "remove" && <RemoveDialog type={original} onClose={dismiss} />}
      {dialog === "visibility" && (
        <ConfirmDialog
          title={`Make ${type} ${visibility}`}
          plan={() => planVisibility(original, draft.public)}
          phrase={visibility}
          action={`Save and make ${visibility}`}
          // A failure belongs next to the fields.
          run={async ({ cancelled }) => save.submit(cancelled)}
          onClose={dismiss}
        >
          {(plan) => <VisibilityChange isPublic={draft.public} plan={plan} />}
        </ConfirmDialog>
      )}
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
            label="Public: tenants can read and receive it"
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

function RemoveDialog({
  type: { name, type },
  onClose,
}: {
  readonly type: EventType;
  readonly onClose: () => void;
}) {
  const [, navigate] = useLocation();
  const withDropLimit = useDropLimit();
  return (
    <ConfirmDialog
      title={`Remove the description of ${type}`}
      description="This also removes its schema, example and labels, and cannot be undone. Its events stay."
      plan={async () => {
        const stored = await read(name);
        return { stored, visibility: stored.public ? await planVisibility(stored, false) : undefined };
      }}
      blocked={({ stored }) => (stored.etag === "" ? "The description has already been removed." : undefined)}
      phrase="remove"
      action="Remove description"
      run={({ stored, visibility }) =>
        withDropLimit(visibility?.cancelled, (maxDroppedDeliveries) =>
          client.deleteEventType({ name, etag: stored.etag, maxDroppedDeliveries }),
        )
      }
      onSuccess={() => {
        toast("The description was removed.");
        navigate("/event-types");
      }}
      onClose={onClose}
    >
      {({ visibility }) => visibility && <VisibilityChange isPublic={false} plan={visibility} />}
    </ConfirmDialog>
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
