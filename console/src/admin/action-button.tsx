import { type ComponentProps, type ReactNode, useState } from "react";

import { Button } from "../ui/button.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { ErrorNotice } from "../ui/feedback.tsx";
import { toast } from "../ui/toast.tsx";
import { useSubmit } from "../ui/forms/use-submit.ts";

interface ActionButtonProps<Result> extends Omit<
  ComponentProps<typeof Button>,
  "children" | "onClick" | "busy"
> {
  readonly run: () => Promise<Result>;
  /** The toast shown on success. */
  readonly done: string | ((result: Result) => string);
  /** Asks first, with this explanation of the consequences. */
  readonly warning?: ReactNode;
  readonly children: string;
}

/** A button for an action that can be undone. A failure opens a dialog, so that it cannot be missed. */
export function ActionButton<Result>({ run, done, warning, children, ...button }: ActionButtonProps<Result>) {
  const [isAsking, setAsking] = useState(false);
  const { submit, reset, error, isPending } = useSubmit({
    run: () => run().finally(() => setAsking(false)),
    onSuccess: (result) => toast(typeof done === "string" ? done : done(result)),
  });
  const dismiss = (): void => setAsking(false);
  return (
    <>
      <Button
        {...button}
        busy={isPending}
        onClick={() => (warning === undefined ? submit() : setAsking(true))}
      >
        {children}
      </Button>
      {isAsking && (
        <Dialog
          title={`${children}?`}
          onClose={dismiss}
          footer={
            <>
              <Button onClick={dismiss}>Go back</Button>
              <Button variant="primary" busy={isPending} onClick={() => submit()}>
                {children}
              </Button>
            </>
          }
        >
          <p>{warning}</p>
        </Dialog>
      )}
      {error && (
        <Dialog title={`${children} failed`} onClose={reset} footer={<Button onClick={reset}>OK</Button>}>
          <ErrorNotice error={error} />
        </Dialog>
      )}
    </>
  );
}
