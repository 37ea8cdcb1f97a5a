import "../styles/index.css";
import "./portal.css";

import { render } from "../shell/render.tsx";
import { Portal } from "./app.tsx";
import { applyBrandColor } from "./brand.tsx";
import { openLink, watchLink } from "./link.ts";

applyBrandColor();
openLink();
const root = render(<Portal />);
watchLink(() => root.unmount());
