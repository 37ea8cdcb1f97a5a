import { useMutation } from "@tanstack/react-query";
import { type ReactNode } from "react";

import { Button } from "./button.tsx";
import { Dialog } from "./dialog.tsx";
import { ErrorNotice } from "./feedback.tsx";

interface FormDialogProps<Result> {
  readonly title: string;
  readonly description: string;
  /** The label of the submitting button. */
  readonly action: string;
  readonly disabled?: boolean;
  readonly run: () => Promise<Result>;
  readonly onSuccess: (result: Result) => void;
  readonly onClose: () => void;
  readonly children: ReactNode;
}

/** A form in a dialog, for an action that needs no typed confirmation. It stays open to show a failure. */
export function FormDialog<Result>(props: FormDialogProps<Result>) {
  const { action, disabled = false, run, onSuccess, children, ...dialog } = props;
  const { mutate, error, isPending } = useMutation({ mutationFn: run, onSuccess, gcTime: 0 });
  return (
    <Dialog
      {...dialog}
      onSubmit={() => disabled || isPending || mutate()}
      footer={
        <>
          <Button onClick={dialog.onClose}>Cancel</Button>
          <Button type="submit" variant="primary" disabled={disabled} busy={isPending}>
            {action}
          </Button>
        </>
      }
    >
      {children}
      <ErrorNotice error={error} />
    </Dialog>
  );
}
