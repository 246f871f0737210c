import { unknownPeerTests } from '../../shared/unknown-peers.ts';

unknownPeerTests(2, { takesLines: true });
