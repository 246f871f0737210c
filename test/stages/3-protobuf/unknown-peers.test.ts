import { unknownPeerTests } from '../../shared/unknown-peers.ts';

unknownPeerTests(3, { takesLines: false });
