import { Braces, Columns3, Copy, ListFilter, ListX } from "lucide-react";
import { type ReactNode } from "react";
import { useLocation } from "wouter";

import { lastSearch, viewOf, viewParamsOf } from "../events/view.ts";
import { not, problemsOf, withCondition } from "../filter/conditions.ts";
import { href, type Params } from "../lib/url-state.ts";
import { Menu, MenuItem } from "../ui/menu.tsx";
import { copyText } from "../ui/toast.tsx";

interface ValueMenuProps {
  /** The field in filter syntax, such as data.lines[0].sku. */
  readonly field: string;
  /** The condition that the field has this value. */
  readonly condition: () => string;
  readonly text: () => string;
  readonly children: ReactNode;
}

/** A value that can be clicked to filter by it, to add its column to the last search, or to copy it. */
export function ValueMenu({ children, ...props }: ValueMenuProps) {
  const trigger = (
    <button type="button" className="value-button">
      {children}
    </button>
  );
  return (
    <Menu align="start" trigger={trigger}>
      <Actions {...props} />
    </Menu>
  );
}

function Actions({ field, condition, text }: Omit<ValueMenuProps, "children">) {
  const [, navigate] = useLocation();
  const params = new URLSearchParams(lastSearch.get() ?? "from=all");
  const { filter, columns } = viewOf(params);
  const search = (changes: Params): void =>
    navigate(href("/events", { ...viewParamsOf(params), ...changes }));
  const matching = condition();
  const problem = problemsOf(matching)[0]?.message;
  return (
    <>
      <MenuItem
        icon={ListFilter}
        disabledReason={problem}
        onSelect={() => search({ filter: withCondition(filter, matching) })}
      >
        Show matching events
      </MenuItem>
      <MenuItem
        icon={ListX}
        disabledReason={problem}
        onSelect={() => search({ filter: withCondition(filter, not(matching)) })}
      >
        Hide matching events
      </MenuItem>
      <MenuItem
        icon={Columns3}
        disabledReason={problemsOf(`${field}:*`)[0]?.message}
        onSelect={() => search({ columns: [...new Set([...columns, field])].join() })}
      >
        Add as a column
      </MenuItem>
      <MenuItem icon={Braces} onSelect={() => void copyText(field)}>
        Copy path
      </MenuItem>
      <MenuItem icon={Copy} onSelect={() => void copyText(text())}>
        Copy value
      </MenuItem>
    </>
  );
}
