import { FilterBox } from "../../filter/filter-box.tsx";
import { Checkbox, TextField } from "../../ui/forms/fields.tsx";
import { Panel } from "../../ui/panel.tsx";
import { type Draft, type FieldsProps } from "../destinations/draft.ts";
import { type Parser } from "../destinations/values.ts";
import { FilterWarnings } from "./filter-warnings.tsx";

/** The fields of a subscription that say which events should come. */
export function readExpectations(draft: Draft, { duration, optionalDuration, problems }: Parser) {
  const expectEvery = optionalDuration("expect_every", draft.expectEvery);
  const expect =
    !draft.hasDestination && draft.expectsFollowUp
      ? {
          filter: draft.followUp.trim(),
          within: duration("expect.within", draft.within),
          match: draft.match.trim(),
        }
      : undefined;
  if (!draft.hasDestination && !expectEvery && !expect)
    problems.set("expect_every", "Without a destination, a subscription must expect something.");
  return { expectEvery, expect };
}

export function ExpectationFields(fields: FieldsProps) {
  const { draft, isNew, change, errorAt } = fields;
  return (
    <Panel title="Expectations">
      <TextField
        label="Expect an event every"
        placeholder="Not expected"
        hint="Such as 10m. Weir warns when no matching event has come for this long."
        value={draft.expectEvery}
        onChange={(expectEvery) => change({ expectEvery })}
        error={errorAt("expect_every")}
      />
      {isNew &&
        (draft.hasDestination ? (
          <p className="muted">To expect a follow-up of each event, choose None as the destination.</p>
        ) : (
          <Checkbox
            label="Expect a follow-up of each event"
            checked={draft.expectsFollowUp}
            onChange={(expectsFollowUp) => change({ expectsFollowUp })}
          />
        ))}
      {!draft.hasDestination && draft.expectsFollowUp && <FollowUpFields {...fields} />}
    </Panel>
  );
}

function FollowUpFields({ draft, isNew, change, errorAt }: FieldsProps) {
  const filterError = errorAt("expect.filter");
  return (
    <>
      <div className="field">
        <label>Follow-up</label>
        <FilterBox label="Follow-up" value={draft.followUp} onChange={(followUp) => change({ followUp })} />
        <p className={filterError === undefined ? "muted" : "text-danger"}>
          {filterError ?? "A filter for the event that should follow."}
        </p>
        <FilterWarnings filter={draft.followUp} tenant={undefined} />
      </div>
      <TextField
        label="Within"
        hint={`Such as 1h. ${isNew ? "After that, the follow-up is overdue." : "A change affects only new events."}`}
        value={draft.within}
        onChange={(within) => change({ within })}
        error={errorAt("expect.within")}
      />
      <TextField
        mono
        label="Match by"
        placeholder="subject"
        hint="How to correlate the two events: subject, cause, a field of both events such as data.order, or the first event's field and the follow-up's field, such as subject=data.invoice."
        value={draft.match}
        onChange={(match) => change({ match })}
        error={errorAt("expect.match")}
      />
    </>
  );
}
