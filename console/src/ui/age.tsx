import { RotateCw } from "lucide-react";
import { useEffect, useState } from "react";

import { Button } from "./button.tsx";
import { Time } from "./time.tsx";

/** Longer than the interval of a list that refreshes by itself. */
const CURRENT_FOR_MS = 15_000;

/** A panel's footer that says when its data was loaded. It appears once the data is no longer current. */
export function Age({
  loadedAt,
  onRefresh,
}: {
  readonly loadedAt: number;
  readonly onRefresh: () => unknown;
}) {
  const [outdated, setOutdated] = useState<number>();
  useEffect(() => {
    const timer = setTimeout(() => setOutdated(loadedAt), loadedAt + CURRENT_FOR_MS - Date.now());
    return () => clearTimeout(timer);
  }, [loadedAt]);
  if (outdated !== loadedAt) return null;
  return (
    <div className="panel-footer panel-age">
      <span>
        Loaded <Time value={loadedAt} relative />
      </span>
      <Button size="small" icon={RotateCw} onClick={() => void onRefresh()}>
        Refresh
      </Button>
    </div>
  );
}
