import { Send } from "lucide-react";
import { lazy, Suspense, useState } from "react";

import { Button } from "../ui/button.tsx";

const SendDialog = lazy(() => import("./send-dialog.tsx"));

/** Opens the form that sends a test event. */
export function SendButton({ variant = "default" }: { readonly variant?: "default" | "primary" }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button variant={variant} icon={Send} scope="events.write" onClick={() => setOpen(true)}>
        Send a test event
      </Button>
      <Suspense>{isOpen && <SendDialog onClose={() => setOpen(false)} />}</Suspense>
    </>
  );
}
