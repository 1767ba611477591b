package access

import (
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/internal/pack"
)

// formatVersion is the first byte of encoded users. A new format gets a new number
// and keeps the old decoder.
const formatVersion = 1

// cutoverVersion is the format version of a user list that includes the settings of a Redis
// cutover. Other lists still use formatVersion, so that older binaries can read them.
const cutoverVersion = 2

// cutoverCAVersion is the user list format that adds the Redis server's CA certificates. It may be
// written only at cluster version 4 or later.
const cutoverCAVersion = 3

// logoutsVersion is the user list format that adds the logouts and the Redis databases, and says whether
// there is a cutover. It may be written only at cluster version 11 or later.
const logoutsVersion = 4

// format returns the lowest format that can represent the list.
func (u *Users) format() byte {
	switch {
	case u.RedisDatabases != nil || len(u.Logouts) > 0 || u.Minor != 0:
		return logoutsVersion
	case u.Cutover == nil:
		return formatVersion
	case u.Cutover.CA == "":
		return cutoverVersion
	}
	return cutoverCAVersion
}

// Encode appends the encoding of a list to dst.
func (u *Users) Encode(dst []byte) []byte {
	version := u.format()
	dst = pack.Texts(pack.Uvarint(append(dst, version), u.Version), u.Key)
	dst = pack.Len(dst, len(u.List))
	for i := range u.List {
		dst = u.List[i].Encode(dst)
	}
	if version >= logoutsVersion {
		dst = pack.Len(pack.Uvarint(dst, u.Minor), len(u.Logouts))
		for _, user := range slices.Sorted(maps.Keys(u.Logouts)) {
			dst = pack.Uvarint(pack.Texts(dst, user), uint64(u.Logouts[user]))
		}
		if dst = pack.Bool(dst, u.RedisDatabases != nil); u.RedisDatabases != nil {
			dst = pack.Texts(dst, *u.RedisDatabases)
		}
		dst = pack.Bool(dst, u.Cutover != nil)
	}
	if u.Cutover != nil {
		if dst = u.Cutover.Encode(dst); version >= cutoverCAVersion {
			dst = pack.Texts(dst, u.Cutover.CA)
		}
	}
	return dst
}

// Encode appends the encoding of a cutover to dst, without a format version.
func (c *Cutover) Encode(dst []byte) []byte {
	dst = pack.Texts(dst, c.ID, c.Addr, c.User, c.Password, c.Pattern, c.Names)
	return pack.Bool(pack.Uvarint(dst, c.DB), c.TLS)
}

// Encode appends the encoding of one user, without a version.
func (u *User) Encode(dst []byte) []byte {
	dst = append(pack.Texts(dst, u.Name), byte(u.Role))
	dst = pack.Uvarint(pack.Texts(dst, u.Space, u.Prefix), u.Rate)
	return append(dst, u.Token[:]...)
}

// DecodeUsers decodes the output of Users.Encode. Empty input decodes to an empty list.
func DecodeUsers(b []byte) (u Users, err error) {
	if len(b) == 0 {
		return u, nil
	}
	r := pack.NewReader("users", b)
	version := r.Format(formatVersion, logoutsVersion)
	u.Version, u.Key = r.Uvarint("version"), r.Text("key")
	u.List = pack.Items(r, r.Count("users", userBytesMin), func() User { return ReadUser(r) })
	hasCutover := version >= cutoverVersion
	if version >= logoutsVersion {
		u.Minor, u.Logouts = r.Uvarint("minor"), readLogouts(r)
		if r.Bool("has Redis databases") {
			u.RedisDatabases = new(r.Text("Redis databases"))
		}
		hasCutover = r.Bool("has cutover")
	}
	if hasCutover {
		c := ReadCutover(r)
		if version >= cutoverCAVersion {
			c.CA = r.Text("ca")
		}
		u.Cutover = &c
	}
	if err := r.End(); err != nil {
		return Users{}, err
	}
	if err := u.Check(); err != nil {
		return Users{}, err
	}
	return u, nil
}

const userBytesMin, logoutBytesMin = 5 + len(TokenHash{}), 2

func readLogouts(r *pack.Reader) map[string]int64 {
	count := r.Count("logouts", logoutBytesMin)
	if count == 0 {
		return nil
	}
	logouts := make(map[string]int64, count)
	for range count {
		user := r.Text("user")
		logouts[user] = int64(r.Uvarint("logout"))
	}
	return logouts
}

// ReadUser reads one user.
func ReadUser(r *pack.Reader) User {
	u := User{
		Name: r.Text("user"), Role: Role(r.Byte("role")),
		Space: r.Text("space"), Prefix: r.Text("prefix"), Rate: r.Uint32("rate"),
	}
	r.Copy("token", u.Token[:])
	return u
}

// ReadCutover decodes one cutover.
func ReadCutover(r *pack.Reader) Cutover {
	return Cutover{
		ID: r.Text("cut-over"), Addr: r.Text("address"), User: r.Text("user"), Password: r.Text("password"),
		Pattern: r.Text("pattern"), Names: r.Text("names"), DB: r.Uint32("database"), TLS: r.Bool("tls"),
	}
}
