import { type SyntheticEvent, useState } from "react";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { tenantIdIn, weirErrorOf } from "#sdk/index.ts";
import { api } from "../../admin/clients.ts";
import { fromTimeInput } from "../../admin/plan.tsx";
import { useDropLimit } from "../../admin/use-drop-limit.ts";
import { describeViolation } from "../../api/errors.ts";
import { useIsUnedited } from "../../ui/forms/form-error.tsx";
import { toast } from "../../ui/toast.tsx";
import { useEdit } from "../../ui/forms/use-edit.tsx";
import { useReadOnce } from "../../ui/use-read-once.ts";
import { useSubmit } from "../../ui/forms/use-submit.ts";
import { type Draft, type FieldsProps } from "../destinations/draft.ts";
import { KINDS, webhookOf } from "../destinations/kinds.ts";
import { createParser } from "../destinations/values.ts";
import { readExpectations } from "./expectations.tsx";
import { replacedSecrets } from "./replaced-secrets.ts";
import { readRetry } from "./retry.tsx";
import { type Saved, useCreate } from "./use-create.ts";

type ServerField =
  | "name"
  | "etag"
  | "state"
  | "disabledReason"
  | "health"
  | "condition"
  | "createdByOperator"
  | `${"create" | "update" | "disable"}Time`;

/** The fields that a user writes. A new field of the message is among them, so the form does not compile without it. */
export type WritableField = Exclude<keyof Subscription, ServerField | `$${string}`>;

interface FormOptions {
  /** The subscription to update. Without it, one is created. */
  readonly original: Subscription | undefined;
  readonly draft: Draft;
  readonly draftOf: (stored: Subscription) => Draft;
  readonly change: (changes: Partial<Draft>) => void;
  /** The fields that an update writes. */
  readonly paths: string[];
  /** What the page itself found wrong, by field path. */
  readonly problems?: ReadonlyMap<string, string>;
  /** Whether the user needs to see a generated signing secret. Default: true. */
  readonly needsSecret?: boolean;
  /** The toast shown on success. */
  readonly done: string;
  /** Called on success, unless there is a new secret to show first. */
  readonly onSaved: (name: string) => void;
}

async function read(name: string): Promise<Subscription> {
  return (await api.subscriptions.getSubscription({ name })).subscription!;
}

/** Reads the subscription to edit, if there is a name. It is read once, so that its form outlives its deletion. */
export function useOriginal(name: string) {
  return useReadOnce(() => read(name), { key: name, enabled: name !== "" });
}

/** Checks and saves a subscription, for the console's form and the portal's. */
export function useSubscriptionForm(options: FormOptions) {
  const { draft, change, paths, needsSecret = true } = options;
  const [original, setOriginal] = useState(options.original);
  const edit = useEdit({
    values: draft,
    valuesOf: options.draftOf,
    read: () => read(original!.name),
    merge(changes, latest) {
      change(changes);
      setOriginal(latest);
    },
    // No response has a secret, so any change of the subscription may have been a change of a secret.
    secretsAtRisk: (values, latest) =>
      latest.etag === original!.etag ? [] : replacedSecrets(values, latest),
  });
  const [isChecked, setChecked] = useState(false);
  const { subscription, secret, startTime, problems: unreadable } = readDraft(draft);
  const problems = new Map([...unreadable, ...(options.problems ?? [])]);
  const [warnings, setWarnings] = useState<readonly string[]>([]);
  /** Shows the server's warnings, and returns whether the user has yet to see any of them. */
  function showWarnings(found: readonly string[]): boolean {
    setWarnings(found);
    return found.some((warning) => !warnings.includes(warning));
  }
  const create = useCreate((found) => !showWarnings(found));
  const withDropLimit = useDropLimit(draft.maxAge);
  const save = useSubmit({
    async run(): Promise<Saved | undefined> {
      if (original === undefined) {
        const created = await create({ subscriptionId: draft.id, subscription, secret, startTime });
        return created && { ...created, newSecret: needsSecret ? created.newSecret : "" };
      }
      const update = {
        subscription: { ...subscription, name: original.name, etag: (await edit.readLatest()).etag },
        updateMask: { paths },
      };
      // The update itself reports any error.
      const validated = await api.subscriptions.validateSubscriptionUpdate(update).catch(() => undefined);
      if (showWarnings(validated?.warnings ?? [])) return undefined;
      await withDropLimit(undefined, (maxDroppedDeliveries) =>
        api.subscriptions.updateSubscription({ ...update, maxDroppedDeliveries }),
      );
      return { name: original.name, newSecret: "" };
    },
    onSuccess(saved) {
      if (saved?.newSecret !== "") return;
      toast(saved.note ?? options.done);
      options.onSaved(saved.name);
    },
  });

  const { destination, ...common } = subscription;
  const values = { ...common, [draft.kind]: destination.value, subscriptionId: draft.id, secret, startTime };
  const isUnedited = useIsUnedited(save.error, values);
  const violations = (weirErrorOf(save.error)?.violations ?? [])
    .map(({ field, description }) => ({ field, path: field.replace(/^subscription\./, ""), description }))
    .filter(({ path }) => isUnedited((all) => valueAt(all, path)));
  const fields: FieldsProps = {
    draft,
    isNew: original === undefined,
    isForTenant: original !== undefined && tenantIdIn(original.name) !== undefined,
    stored: webhookOf(original),
    change,
    errorAt: (path) =>
      (isChecked ? problems.get(path) : undefined) ??
      violations.find((each) => isWithin(each.path, path))?.description,
  };
  return {
    fields,
    /** What keeps the form from being sent, once the user has tried. */
    problems: isChecked ? [...problems.values()] : [],
    /** What the server found wrong with the fields that have not been edited since. */
    violations: violations.map(describeViolation),
    /** Why saving failed, until any field is edited. */
    error: isUnedited() ? save.error : null,
    /** What the server warns of. Submitting again saves the subscription anyway. */
    warnings: save.data === undefined ? warnings : [],
    /** The stored version that the form builds on. */
    original,
    conflicts: edit.conflicts,
    /** Whether leaving the page would lose something. */
    isUnsaved: edit.isDirty && !save.isPending && save.data === undefined,
    isSaving: save.isPending,
    saved: save.data,
    onSubmit: (event: SyntheticEvent): void => {
      event.preventDefault();
      setChecked(problems.size > 0);
      if (problems.size === 0) save.submit();
    },
  };
}

/** Converts a draft to a message. `problems` has the texts that cannot be parsed. All other checks are the server's. */
function readDraft(draft: Draft) {
  const parser = createParser();
  const kind = KINDS[draft.kind];
  const { hasDestination } = draft;
  const subscription = {
    description: draft.description,
    filter: draft.filter.trim(),
    ...readExpectations(draft, parser),
    // The draft keeps what was typed into fields that are now hidden.
    ordered: hasDestination && draft.ordered,
    delay: hasDestination ? parser.optionalDuration("delay", draft.delay) : undefined,
    lateAfter: hasDestination ? parser.optionalDuration("late_after", draft.lateAfter) : undefined,
    failureEvents: hasDestination && draft.failureEvents,
    retry: hasDestination ? readRetry(draft, parser) : undefined,
    destination: hasDestination ? kind.read(draft, parser) : { case: undefined },
  } satisfies Record<WritableField, unknown>;
  const typedTime = hasDestination || draft.expectsFollowUp ? draft.startTime : "";
  const startTime = fromTimeInput(typedTime);
  if (typedTime !== "" && !startTime) parser.problems.set("start_time", "Enter a valid date and time.");
  const secret = hasDestination ? (kind.secretOf?.(draft) ?? "") : "";
  return { subscription, startTime, secret, problems: parser.problems };
}

/** Whether a field path is `parent` or leads into it. "pull.max_in_flight_per_group" is not within "pull.max_in_flight". */
function isWithin(path: string, parent: string): boolean {
  return path === parent || path.startsWith(`${parent}.`) || path.startsWith(`${parent}[`);
}

/** The value at a field path such as "webhook.max_in_flight" or "retry.delays[2]", or the nearest one that contains it. */
function valueAt(values: object, path: string): unknown {
  let value: unknown = values;
  for (const name of path.replace(/\[.*/s, "").split(".")) {
    const key = name.replaceAll(/_(.)/g, (_, letter: string) => letter.toUpperCase());
    if (typeof value !== "object" || value === null || !Object.hasOwn(value, key)) break;
    value = (value as Record<string, unknown>)[key];
  }
  return value;
}
