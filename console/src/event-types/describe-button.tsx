import { Plus } from "lucide-react";
import { useState } from "react";
import { useLocation } from "wouter";

import { Button } from "../ui/button.tsx";
import { TextField } from "../ui/forms/fields.tsx";
import { FormDialog } from "../ui/forms/form-dialog.tsx";
import { typeHref } from "./labels.tsx";

/** Asks for a type, which need not have events, and opens its editor. */
export function DescribeButton() {
  const [type, setType] = useState<string>();
  const [, navigate] = useLocation();
  return (
    <>
      <Button variant="primary" icon={Plus} scope="types.write" onClick={() => setType("")}>
        Describe a type
      </Button>
      {type !== undefined && (
        <FormDialog
          title="Describe a type"
          description="The type does not need to have any events yet."
          action="Continue"
          values={type}
          problem={type.trim() === "" ? "Enter the type." : undefined}
          run={async () => type.trim()}
          onSuccess={(chosen) => navigate(`${typeHref(chosen)}&edit=1`)}
          onClose={() => setType(undefined)}
        >
          <TextField
            mono
            label="Type"
            placeholder="com.example.order.placed"
            value={type}
            onChange={setType}
          />
        </FormDialog>
      )}
    </>
  );
}
