import * as Radix from "@radix-ui/react-dropdown-menu";
import { type LucideIcon } from "lucide-react";
import { type ReactElement, type ReactNode } from "react";

import { type Scope, useMissingScope } from "../auth/session.ts";

interface MenuProps {
  readonly trigger: ReactElement;
  readonly align?: "start" | "end";
  readonly children: ReactNode;
}

/** A menu of actions that opens from a button. */
export function Menu({ trigger, align = "end", children }: MenuProps) {
  return (
    <Radix.Root modal={false}>
      <Radix.Trigger asChild>{trigger}</Radix.Trigger>
      <Radix.Portal>
        <Radix.Content className="popover menu" align={align} sideOffset={4} collisionPadding={8}>
          {children}
        </Radix.Content>
      </Radix.Portal>
    </Radix.Root>
  );
}

interface MenuItemProps {
  readonly icon?: LucideIcon;
  readonly scope?: Scope;
  readonly disabledReason?: string | undefined;
  readonly danger?: boolean;
  readonly onSelect: () => void;
  readonly children: ReactNode;
}

/** One action of a Menu. Like a Button, it is disabled with the reason if the token lacks its scope. */
export function MenuItem({ icon: Icon, scope, disabledReason, danger, onSelect, children }: MenuItemProps) {
  const reason = useMissingScope(scope) ?? disabledReason;
  return (
    <Radix.Item
      className={danger ? "menu-item text-danger" : "menu-item"}
      disabled={reason !== undefined}
      onSelect={onSelect}
    >
      {Icon && <Icon />}
      <span>
        {children}
        {reason !== undefined && <small>{reason}</small>}
      </span>
    </Radix.Item>
  );
}
