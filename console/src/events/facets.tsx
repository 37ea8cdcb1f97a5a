import { Minus } from "lucide-react";
import { useState } from "react";

import { type Facet } from "#sdk/index.ts";
import { equals, not, requires, withCondition, withoutCondition } from "../filter/conditions.ts";
import { formatCompact, formatCount, type Instant } from "../lib/format.ts";
import { setParams } from "../lib/url-state.ts";
import { Time } from "../ui/time.tsx";
import { columnLabel } from "./table.tsx";

const COLLAPSED_VALUES = 5;

/** Severity has the fewest values and comes first. Subject has the most and comes last. */
const rank = ({ field }: Facet): number => Number(field === "subject") - Number(field === "severity");

interface FacetsProps {
  readonly facets: readonly Facet[];
  /** Set if earlier events were not counted. */
  readonly since: Instant | undefined;
  readonly filter: string;
}

/** The most frequent values of each field. A click includes a value, and its minus button excludes it. */
export function Facets({ facets, since, filter }: FacetsProps) {
  const filled = facets.filter(({ values }) => values.length > 0).toSorted((a, b) => rank(a) - rank(b));
  if (filled.length === 0 && !since) return <p className="muted facet-note">Frequent values appear here.</p>;
  return (
    <div className="facets">
      {since && (
        <p className="muted facet-note">
          Counted only since <Time value={since} />.
        </p>
      )}
      {filled.map((facet) => (
        <FacetValues key={facet.field} facet={facet} filter={filter} />
      ))}
      {filled.some(({ capped }) => capped) && (
        <p className="muted facet-note">Counts cover only the newest events.</p>
      )}
    </div>
  );
}

function FacetValues({
  facet: { field, values },
  filter,
}: {
  readonly facet: Facet;
  readonly filter: string;
}) {
  const [isExpanded, setExpanded] = useState(false);
  const largest = Number(values[0]?.count ?? 1);
  const items = values.map(({ value, count }) => {
    const condition = equals(field, value);
    return {
      value,
      count,
      condition,
      isIncluded: requires(filter, condition),
      isExcluded: requires(filter, not(condition)),
    };
  });
  const visible = items.filter(
    (item, index) => isExpanded || index < COLLAPSED_VALUES || item.isIncluded || item.isExcluded,
  );
  const toggle = (condition: string, isOn: boolean, base = filter): void =>
    setParams({ filter: isOn ? withoutCondition(filter, condition) : withCondition(base, condition) });
  // An event has one value of every field except tags, so including a value replaces the previous one.
  const previous = field === "tags" ? undefined : items.find(({ isIncluded }) => isIncluded);
  const withoutPrevious = previous ? withoutCondition(filter, previous.condition) : filter;
  return (
    <div role="group" aria-label={columnLabel(field)}>
      <h3>{columnLabel(field)}</h3>
      {visible.map(({ value, count, condition, isIncluded, isExcluded }) => (
        <div key={value} className="facet-value" data-excluded={isExcluded || undefined}>
          <button
            type="button"
            aria-pressed={isIncluded}
            title={value}
            onClick={() => toggle(condition, isIncluded, withoutPrevious)}
          >
            <span className="facet-bar" style={{ width: `${(100 * Number(count)) / largest}%` }} />
            <span className="name grow">
              <bdi>{value}</bdi>
            </span>
            <span className="muted">{count < 10_000 ? formatCount(count) : formatCompact(count)}</span>
          </button>
          <button
            type="button"
            aria-pressed={isExcluded}
            aria-label={`Exclude ${value}`}
            title="Exclude"
            onClick={() => toggle(not(condition), isExcluded)}
          >
            <Minus />
          </button>
        </div>
      ))}
      {values.length > COLLAPSED_VALUES && (
        <button type="button" className="facet-more" onClick={() => setExpanded(!isExpanded)}>
          {isExpanded ? "Show fewer" : "Show more"}
        </button>
      )}
    </div>
  );
}
