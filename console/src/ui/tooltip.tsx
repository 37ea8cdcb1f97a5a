import * as Radix from "@radix-ui/react-tooltip";
import { type ReactElement, type ReactNode } from "react";

/** Shows a short text while its child is hovered or focused. */
export function Tooltip({ text, children }: { readonly text: ReactNode; readonly children: ReactElement }) {
  return (
    <Radix.Provider delayDuration={300} disableHoverableContent>
      <Radix.Root>
        <Radix.Trigger asChild>{children}</Radix.Trigger>
        {text !== undefined && (
          <Radix.Portal>
            <Radix.Content className="tooltip" sideOffset={6} collisionPadding={8}>
              {text}
            </Radix.Content>
          </Radix.Portal>
        )}
      </Radix.Root>
    </Radix.Provider>
  );
}
