import { expect } from 'chai';
import { withExcerpts } from '../../tools/docs/excerpts.ts';

const SOURCE = `class Voter {
  vote() {
    const price = '$&';
    if (isFree) {
      grant();
    } else {
      deny();
    }
    persist();
  }
}`;

const commentFor = (from: string, to: string) => `<!-- excerpt: voter.ts from "${from}" to "${to}" -->`;
const update = (page: string) => withExcerpts(page, () => SOURCE);

describe('code excerpts in a lesson', () => {
  it('an outdated excerpt is replaced, and the rest of the page is kept', () => {
    const pageWith = (code: string) =>
      `Before.\n\n${commentFor('price', 'price')}\n\`\`\`ts\n${code}\n\`\`\`\n\n\`\`\`\n$ npm test\n\`\`\`\n`;
    expect(update(pageWith('old();'))).to.equal(pageWith("const price = '$&';"));
  });

  it('an excerpt closes the blocks that it opens', () => {
    const comment = commentFor('isFree', 'grant');
    expect(update(comment)).to.equal(
      `${comment}\n\`\`\`ts\nif (isFree) {\n  grant();\n} else {\n  deny();\n}\n\`\`\``,
    );
  });

  it('an excerpt that no longer identifies its lines is an error', () => {
    expect(() => update(commentFor('renamed', 'deny'))).to.throw('but 0 contain "renamed"');
    expect(() => update(commentFor('();', 'deny'))).to.throw('but 3 contain "();"');
    expect(() => update(commentFor('deny', 'grant'))).to.throw('does not have after "deny"');
    expect(() => update('<!-- excerpt: voter.ts -->')).to.throw('must have the form');
  });
});
