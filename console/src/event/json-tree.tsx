import { ChevronDown, ChevronRight } from "lucide-react";
import { useMemo, useState } from "react";

import { printedField } from "#core/filter/print.ts";
import { equals } from "../filter/conditions.ts";
import { formatCount, plural } from "../lib/format.ts";
import { childrenOf, type Json, JsonNumber, stringifyJson, textOf } from "../lib/json.ts";
import { ValueMenu } from "./value-menu.tsx";

const CHILDREN_PER_STEP = 100;
const MAX_SHOWN_CHARACTERS = 500;

interface NodeProps {
  readonly value: Json;
  readonly path: readonly (string | number)[];
  /** Levels below this depth start collapsed. */
  readonly openDepth: number;
}

/** The children of a JSON object or array. Only expanded nodes are rendered, a hundred children at a time. */
export function JsonTree({ value, path, openDepth }: NodeProps) {
  const children = useMemo(() => childrenOf(value) ?? [], [value]);
  const [limit, setLimit] = useState(CHILDREN_PER_STEP);
  return (
    <ul className="json-tree">
      {children.slice(0, limit).map(([key, child]) => (
        <JsonNode key={key} value={child} path={[...path, key]} openDepth={openDepth} />
      ))}
      {children.length > limit && (
        <li>
          <button
            type="button"
            className="value-button text-info"
            onClick={() => setLimit(limit + CHILDREN_PER_STEP)}
          >
            Show more ({formatCount(children.length - limit)} left)
          </button>
        </li>
      )}
    </ul>
  );
}

function JsonNode({ value, path, openDepth }: NodeProps) {
  const [isOpen, setOpen] = useState(path.length <= openDepth);
  const size = useMemo(() => childrenOf(value)?.length, [value]);
  const field = printedField({ kind: "data", path });
  const condition = (): string => {
    if (size !== undefined) return `${field}:*`;
    return typeof value === "string" ? equals(field, value) : `${field} = ${stringifyJson(value)}`;
  };
  const hasChildren = size !== undefined && size > 0;
  return (
    <li>
      {hasChildren && (
        <button
          type="button"
          className="json-toggle"
          aria-label={`Expand ${shorten(field)}`}
          aria-expanded={isOpen}
          onClick={() => setOpen(!isOpen)}
        >
          {isOpen ? <ChevronDown /> : <ChevronRight />}
        </button>
      )}
      <ValueMenu field={field} condition={condition} text={() => textOf(value)}>
        {shorten(String(path.at(-1)))}
        <span className="muted">: </span>
        {size === undefined ? (
          <span className={syntaxClass(value)}>{shorten(stringifyJson(value))}</span>
        ) : (
          <span className="muted">
            {Array.isArray(value) ? `[${plural(size, "item")}]` : `{${plural(size, "field")}}`}
          </span>
        )}
      </ValueMenu>
      {hasChildren && isOpen && <JsonTree value={value} path={path} openDepth={openDepth} />}
    </li>
  );
}

function syntaxClass(value: Json): string {
  if (typeof value === "string") return "syntax-string";
  return value instanceof JsonNumber ? "syntax-number" : "syntax-keyword";
}

function shorten(text: string): string {
  return text.length > MAX_SHOWN_CHARACTERS ? `${text.slice(0, MAX_SHOWN_CHARACTERS)}…` : text;
}
