import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { Building2, ChevronDown } from "lucide-react";
import { useState } from "react";

import { TenantService } from "#gen/weir/v1/tenant_pb.ts";
import { useMissingScope } from "../auth/session.ts";
import { useDebounced } from "../lib/use-debounced.ts";
import { Button } from "../ui/button.tsx";
import { TextField } from "../ui/forms/fields.tsx";
import { Popover } from "../ui/popover.tsx";
import { isTenantId, tenantLabel } from "./names.ts";

interface TenantPickerProps {
  /** A tenant's id, or a key of `others`. */
  readonly value: string;
  /** The labels of the choices that are not one tenant. */
  readonly others: ReadonlyMap<string, string>;
  /** Set if the page knows that there are tenants. */
  readonly hasTenants?: boolean;
  readonly onChange: (value: string) => void;
}

/** Narrows a page to a tenant. Until one is chosen, it is hidden unless tenants are known to exist. */
export function TenantPicker({ value, others, hasTenants = false, onChange }: TenantPickerProps) {
  const [text, setText] = useState("");
  const query = useDebounced(text.trim());
  const cannotList = useMissingScope("tenants.read");
  const enabled = cannotList === undefined;
  const list = TenantService.method.listTenants;
  const first = useQuery(list, { query: "", pageSize: 8 }, { enabled });
  const found = useQuery(list, { query, pageSize: 8 }, { enabled, placeholderData: keepPreviousData });
  if (value === "" && !hasTenants && !first.data?.tenants.length) return null;

  const label = others.get(value) ?? value;
  const tenants = (found.data?.tenants ?? []).map(({ name, displayName }) => {
    const id = tenantLabel(name);
    return [id, displayName ? `${id} (${displayName})` : id] as const;
  });
  if (isTenantId(query) && tenants.every(([id]) => id !== query)) tenants.push([query, `The ID “${query}”`]);
  const trigger = (
    <Button icon={Building2} aria-label={`Tenant: ${label}`}>
      {label}
      <ChevronDown />
    </Button>
  );
  return (
    <Popover label="Tenant" trigger={trigger}>
      {(close) => {
        const choose = (chosen: string): void => {
          onChange(chosen);
          close();
        };
        return (
          <form
            className="stack account-panel"
            onSubmit={(event) => {
              event.preventDefault();
              choose(text.trim());
            }}
          >
            <TextField
              hideLabel
              label="Tenant ID"
              placeholder="Search, or enter an ID"
              hint={cannotList && `Tenants are not listed. ${cannotList}`}
              value={text}
              onChange={setText}
            />
            <div>
              {[...others, ...tenants].map(([id, name]) => (
                <button
                  key={id}
                  type="button"
                  className="nav-item"
                  aria-current={id === value || undefined}
                  onClick={() => choose(id)}
                >
                  <span className="truncate">{name}</span>
                </button>
              ))}
            </div>
          </form>
        );
      }}
    </Popover>
  );
}
