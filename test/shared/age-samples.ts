/* Nodes check only the form of recipients and ciphertexts, so these need no secret key. */
export const RECIPIENT = 'age1e2tczyk2rw7u47kzxxee5g7ufkncdmlcz37yuu4espmcttlwfzas9vxmrv';
export const OTHER_RECIPIENT = 'age18c37s9sq89v55vuffajkfcd3xj9m67sq3r2zcjktw0h2a4vuqzwsfh4ujx';

/** Written by `age --armor` for `RECIPIENT`. */
export const CIPHERTEXT = `-----BEGIN AGE ENCRYPTED FILE-----
YWdlLWVuY3J5cHRpb24ub3JnL3YxCi0+IFgyNTUxOSBnM2QvV1djWnlwTmk4c2V6
TCtMNnhEbkdKWlgrUXFnMitBUllPU0tqTFZZCjVmekNYM2h0V2JtLzFBT1d0WCsy
a2tNR29kM1h0QmN5V0lUM1dJelByRGcKLS0tIENMYnlMWjI1d0ZPdHJHQlovWkNL
d2M5NHVEazhnb24vY1Z3RDk1Y2ZZekEK+451vN/PR30yYQOeXy0mPgS/IQHfX+xp
J29d/hDYsqxZ
-----END AGE ENCRYPTED FILE-----
`;
