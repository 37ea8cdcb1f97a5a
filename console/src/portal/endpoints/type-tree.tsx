import { useState } from "react";

import { type EventType } from "#sdk/event-types.ts";
import { Badge } from "../../ui/feedback.tsx";
import { Checkbox, TextField } from "../../ui/forms/fields.tsx";
import { covers, labelOf, type Pattern, toggle, treeOf, type TypeNode } from "./selection.ts";

/** A longer list gets a search field. */
const SHORT_LIST = 12;

interface TypeTreeProps {
  readonly types: readonly EventType[];
  readonly patterns: readonly Pattern[];
  readonly onChange: (patterns: readonly Pattern[]) => void;
}

/** Chooses event types, one by one or in groups. */
export function TypeTree({ types, patterns, onChange }: TypeTreeProps) {
  const [query, setQuery] = useState("");
  const described = new Map(types.map((each) => [each.type, each]));
  // A selected type that has left the catalogue stays listed, so that it can be cleared.
  const [selected] = useState(() => patterns.flatMap(({ text, isGroup }) => (isGroup ? [] : [text])));
  const root = treeOf([...new Set([...described.keys(), ...selected])].sort());
  const isFound = (node: TypeNode): boolean =>
    node.text.toLowerCase().includes(query.trim().toLowerCase()) || node.children.some(isFound);

  const item = (node: TypeNode) => {
    const isChecked = patterns.some((pattern) => covers(pattern, node));
    const type = node.isGroup ? undefined : described.get(node.text);
    return (
      <li key={`${node.isGroup} ${node.text}`}>
        <div className="type-choice" data-group={node.isGroup || undefined}>
          <Checkbox
            label={node === root ? labelOf(node) : <code>{labelOf(node)}</code>}
            checked={isChecked}
            mixed={!isChecked && patterns.some((pattern) => covers(node, pattern))}
            onChange={(isOn) => onChange(toggle(patterns, root, node, isOn))}
          />
          {type?.deprecated && <Badge tone="warning">Deprecated</Badge>}
          <small className="muted truncate" title={type?.description}>
            {node.isGroup ? "Including types that are added later" : type?.description}
          </small>
        </div>
        {node.isGroup && <ul>{node.children.filter(isFound).map(item)}</ul>}
      </li>
    );
  };
  return (
    <>
      {types.length > SHORT_LIST && (
        <TextField
          hideLabel
          type="search"
          label="Find an event type"
          placeholder="Find an event type"
          value={query}
          onChange={setQuery}
          onKeyDown={(event) => event.key === "Enter" && event.preventDefault()}
        />
      )}
      <ul className="type-tree" aria-label="Event types">
        {item(root)}
      </ul>
    </>
  );
}
