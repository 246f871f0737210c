import { Refusal } from '../../client/config/review.ts';
import { describeFindings, type Finding } from '../../config/engine/findings.ts';

/** The result of a review as sentences, which a dialog lists beside the diff. */
export async function remarksOf(
  reviewing: Promise<readonly Finding[]>,
): Promise<{ refusals: readonly string[]; warnings: string[] }> {
  try {
    return { refusals: [], warnings: describeFindings(await reviewing, 'console').map(text => `${text}.`) };
  } catch (error) {
    if (error instanceof Refusal) return { refusals: error.reasons, warnings: [] };
    throw error;
  }
}
