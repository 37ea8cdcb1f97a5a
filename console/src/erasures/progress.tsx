import { useQuery } from "@connectrpc/connect-query";
import { useMutation } from "@tanstack/react-query";

import { type Erasure, ErasureService, ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";
import { api } from "../admin/clients.ts";
import { Button } from "../ui/button.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { ErrorNotice } from "../ui/feedback.tsx";
import { ErasureNotices, ErasureSummary } from "./summary.tsx";

/** Follows an erasure until it has ended. */
export function useErasure(name: string) {
  return useQuery(
    ErasureService.method.getErasure,
    { name },
    { enabled: name !== "", refetchInterval: ({ state }) => (state.data?.erasure?.endTime ? false : 1000) },
  );
}

interface DryRunDialogProps {
  readonly title: string;
  readonly dryRun: Erasure;
  /** Why its progress could not be read. */
  readonly error: Error | null;
  readonly onClose: () => void;
}

/** Shows the progress of a dry run that is a job. Closing the dialog cancels it. */
export function DryRunDialog({ title, dryRun, error, onClose }: DryRunDialogProps) {
  const cancel = useMutation({
    mutationFn: () => api.erasures.cancelErasure({ name: dryRun.name }),
    onSettled: onClose,
  });
  return (
    <Dialog
      title={title}
      description={
        dryRun.state === ErasureState.CANCELLED
          ? "The dry run was cancelled."
          : "Reading events to count the matches. Nothing is erased yet."
      }
      onClose={() => cancel.mutate()}
      footer={
        <Button busy={cancel.isPending} onClick={() => cancel.mutate()}>
          Cancel
        </Button>
      }
    >
      <ErasureNotices erasure={dryRun} />
      <ErasureSummary erasure={dryRun} />
      <ErrorNotice error={error} />
    </Dialog>
  );
}
