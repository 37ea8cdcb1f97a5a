import { Bookmark, Trash2 } from "lucide-react";
import { useState } from "react";
import { Link } from "wouter";

import { forRequest } from "#core/filter/text.ts";
import { createPersistentStore, useStore } from "../lib/store.ts";
import { Button } from "../ui/button.tsx";
import { TextField } from "../ui/forms/fields.tsx";
import { Popover } from "../ui/popover.tsx";

type SavedSearch = readonly [name: string, queryString: string];

const MAX_SAVED = 50;

const saved = createPersistentStore<readonly SavedSearch[]>("weir.searches", (stored) =>
  (Array.isArray(stored) ? stored : []).filter(
    (item): item is SavedSearch =>
      Array.isArray(item) && typeof item[0] === "string" && typeof item[1] === "string",
  ),
);

function hrefOf(queryString: string): string {
  const params = new URLSearchParams(queryString);
  if (params.has("filter")) params.set("filter", forRequest(params.get("filter")!));
  return `/events?${params}`;
}

/** Saves the current view under a name in this browser, and lists the saved views. */
export function SavedSearches() {
  const searches = useStore(saved);
  const [name, setName] = useState("");
  const except = (removed: string) => searches.filter(([each]) => each !== removed);
  const others = except(name.trim());
  return (
    <Popover
      label="Saved searches"
      trigger={
        <Button variant="ghost" icon={Bookmark}>
          Saved
        </Button>
      }
    >
      {(close) => (
        <div className="stack saved-searches">
          {searches.length === 0 && (
            <p className="muted">Save the filter, time range and columns in this browser.</p>
          )}
          {searches.length > 0 && (
            <ul>
              {searches.map(([title, queryString]) => (
                <li key={title} className="row">
                  <Link href={hrefOf(queryString)} className="menu-item grow" onClick={close}>
                    <span className="truncate">
                      {title}
                      <small className="truncate mono">
                        {new URLSearchParams(queryString).get("filter") ?? "All events"}
                      </small>
                    </span>
                  </Link>
                  <Button
                    variant="ghost"
                    size="small"
                    icon={Trash2}
                    aria-label={`Delete ${title}`}
                    onClick={() => saved.set(except(title))}
                  />
                </li>
              ))}
            </ul>
          )}
          <form
            className="row"
            onSubmit={(event) => {
              event.preventDefault();
              saved.set([...others, [name.trim(), location.search.slice(1)]]);
              setName("");
            }}
          >
            <TextField
              label="Name"
              hideLabel
              placeholder="Name this search"
              required
              pattern=".*\S.*"
              maxLength={80}
              value={name}
              onChange={setName}
            />
            <Button
              type="submit"
              disabledReason={
                others.length >= MAX_SAVED
                  ? `You can save ${MAX_SAVED} searches. Delete one first.`
                  : undefined
              }
            >
              Save
            </Button>
          </form>
        </div>
      )}
    </Popover>
  );
}
