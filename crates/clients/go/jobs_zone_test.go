package lockstead

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// tzif is a zone file of version 2, without its tables.
func tzif(rule string) string { return "TZif2\x00\n\x00\n" + rule + "\n" }

// host describes the zone of a machine.
type host struct {
	tz       string
	link     string // the zone that /etc/localtime links to, if it is a link
	file     string // what reading /etc/localtime gives, if it exists
	timezone string // the content of /etc/timezone, if it exists
}

// tokyoContainer has the zone file of its host mounted over that of UTC.
var tokyoContainer = host{link: "Etc/UTC", file: tzif("JST-9")}

// pretend makes this process run on that machine until the test ends.
func (h host) pretend(t *testing.T) {
	t.Setenv("TZ", h.tz)
	before := etc
	t.Cleanup(func() { etc = before })
	etc = t.TempDir()
	var errs []error
	path := etc + "/localtime"
	if h.link != "" {
		target := etc + "/zoneinfo/" + h.link
		errs, path = append(errs, os.MkdirAll(filepath.Dir(target), 0o700), os.Symlink(target, path)), target
	}
	for path, content := range map[string]string{path: h.file, etc + "/timezone": h.timezone} {
		if content != "" {
			errs = append(errs, os.WriteFile(path, []byte(content), 0o600))
		}
	}
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyAGuessedZoneComesWithItsRule(t *testing.T) {
	longest := strings.Repeat("A", 128)
	inTokyo := func(file string) host { return host{link: "Asia/Tokyo", file: file} }
	cutAfterARule := "TZif2" + strings.Repeat("\x00", zoneFileBytesMax-len("TZif2\nJST-9\n")) + "\nJST-9\nmore"
	for what, test := range map[string]struct {
		host
		given string
		want  zone
	}{
		"mounted file":      {tokyoContainer, "", zone{"Etc/UTC", "JST-9"}},
		"copied file":       {host{file: tzif("JST-9"), timezone: "Etc/UTC\n"}, "", zone{"Etc/UTC", "JST-9"}},
		"TZ names the file": {host{tz: ":/etc/localtime", link: "UTC", file: tzif("JST-9")}, "", zone{"UTC", "JST-9"}},
		"TZ names a zone":   {host{tz: "Asia/Seoul", link: "UTC", file: tzif("JST-9")}, "", zone{"Asia/Seoul", ""}},
		"caller's zone":     {tokyoContainer, "UTC", zone{"UTC", ""}},
		"true UTC":          {host{link: "Etc/UTC", file: tzif("UTC0")}, "", zone{"Etc/UTC", ""}},
		"UTC called Tokyo":  {inTokyo(tzif("UTC0")), "", zone{"Asia/Tokyo", "UTC0"}},
		"no file":           {host{}, "", zone{"UTC", ""}},
		"no name":           {host{file: tzif("JST-9")}, "", zone{}},
		"longest rule":      {inTokyo(tzif(longest)), "", zone{"Asia/Tokyo", longest}},
		"long rule":         {inTokyo(tzif(longest + "A")), "", zone{"Asia/Tokyo", ""}},
		"empty rule":        {inTokyo(tzif("")), "", zone{"Asia/Tokyo", ""}},
		"unprintable rule":  {inTokyo(tzif("JST\x1b-9")), "", zone{"Asia/Tokyo", ""}},
		"version 1":         {inTokyo("TZif\x00\nJST-9\n"), "", zone{"Asia/Tokyo", ""}},
		"no zone file":      {inTokyo("other\nJST-9\n"), "", zone{"Asia/Tokyo", ""}},
		"short file":        {inTokyo("TZif\n"), "", zone{"Asia/Tokyo", ""}},
		"huge file":         {inTokyo(cutAfterARule), "", zone{"Asia/Tokyo", ""}},
	} {
		t.Run(what, func(t *testing.T) {
			test.pretend(t)
			if got, err := zoneOrHost(test.given); got != test.want || (err != nil) != (got == zone{}) {
				t.Errorf("got %+v and %v, want %+v", got, err, test.want)
			}
		})
	}
}
