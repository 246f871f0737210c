// next-build.ts redirects this import to its copy of the code.
import { CURRENT_BUILD } from './builds.ts';

export const NEXT_BUILD = CURRENT_BUILD;
