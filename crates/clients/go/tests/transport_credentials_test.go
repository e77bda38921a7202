package lockstead_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstead"
)

func write(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// secured returns the address of a node that lets in the key lsk_good, and makes clients trust it.
func secured(t *testing.T) string {
	table := newCluster()
	node := newMock(t, func(w http.ResponseWriter, r call) {
		if r.Op == "livez" || r.header.Get("Authorization") == "Bearer lsk_good" {
			table.answer(w, r)
			return
		}
		w.Header().Set("Lockstead-Cluster", "ours")
		http.Error(w, `{"error":{"code":"unauthenticated","message":"no such key"}}`, 401)
	})
	node.StartTLS()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: node.Certificate().Raw})
	t.Setenv("LOCKSTEAD_CA", write(t, filepath.Join(t.TempDir(), "ca.pem"), string(ca)))
	return node.URL
}

func TestKeyComesFromTheVariableOrElseFromTheFile(t *testing.T) {
	node := secured(t)
	for name, test := range map[string]struct{ file, variable string }{
		"saved by an editor": {"\ufeff lsk_good \r\n", ""},
		"wrong file":         {"lsk_bad", "lsk_good"},
		"empty file":         {"", "lsk_good"},
	} {
		t.Setenv("LOCKSTEAD_KEY_FILE", write(t, filepath.Join(t.TempDir(), "key"), test.file))
		t.Setenv("LOCKSTEAD_KEY", test.variable)
		if _, err := connect(t, node).Acquire(t.Context(), name, 0, 0); err != nil {
			t.Error(name, err)
		}
	}
}

func TestKeyFileIsReadAgainWhenItsKeyIsRefused(t *testing.T) {
	file := write(t, filepath.Join(t.TempDir(), "key"), "lsk_old")
	client := connect(t, secured(t), lockstead.KeyFile(file))
	if _, err := client.Acquire(t.Context(), "a", 0, 0); !errors.Is(err, lockstead.ErrRefused) {
		t.Error(err)
	}
	write(t, file, "lsk_good")
	if _, err := client.Acquire(t.Context(), "a", 0, 0); err != nil {
		t.Error(err)
	}
}

func TestLongestJWTFitsAKeyFileButIsNoPath(t *testing.T) {
	jwt := "eyJ.secret-_." + strings.Repeat("a", 8192-13)
	file := write(t, filepath.Join(t.TempDir(), "key"), "\ufeff"+jwt+"\r\n")
	if _, err := lockstead.New("https://127.0.0.1:1", lockstead.KeyFile(file)); err != nil {
		t.Error(err)
	}
	if _, err := lockstead.New("https://127.0.0.1:1", lockstead.KeyFile(jwt)); err == nil || strings.Contains(err.Error(), "secret") {
		t.Error(err)
	}
}

func TestUnusableKeyFileIsNamedButNotShown(t *testing.T) {
	folder := t.TempDir()
	for _, file := range []string{
		folder,
		filepath.Join(folder, "missing"),
		write(t, filepath.Join(folder, "empty"), "\n"),
		write(t, filepath.Join(folder, "two"), "lsk_secret\nlsk_secret"),
		write(t, filepath.Join(folder, "long"), strings.Repeat("lsk_secret", 1000)),
	} {
		_, err := lockstead.New("https://127.0.0.1:1", lockstead.KeyFile(file))
		if err == nil || !strings.Contains(err.Error(), file) || strings.Contains(err.Error(), "secret") {
			t.Error(file, err)
		}
	}
}

// inUTF16 takes ASCII, and adds no byte order mark.
func inUTF16(text string) string { return strings.Join(strings.Split(text, ""), "\x00") + "\x00" }

func TestKeyFileInUTF16IsRefused(t *testing.T) {
	for _, text := range []string{inUTF16("lsk_secret"), "\xff\xfe" + inUTF16("lsk_secret")} {
		file := write(t, filepath.Join(t.TempDir(), "key"), text)
		_, err := lockstead.New("https://127.0.0.1:1", lockstead.KeyFile(file))
		if err == nil || !strings.Contains(err.Error(), file) || !strings.Contains(err.Error(), "UTF-8") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestCAFileIsPEMInUTF8(t *testing.T) {
	node := secured(t)
	content, err := os.ReadFile(os.Getenv("LOCKSTEAD_CA"))
	if err != nil {
		t.Fatal(err)
	}
	ours, other := string(content), otherCA(t)
	der, _ := pem.Decode(content)
	for name, test := range map[string]struct {
		text      string
		isTrusted bool
	}{
		"marks and CRLF": {strings.ReplaceAll("\ufeff"+other+"\ufeff"+ours, "\n", "\r\n"), true},
		"commented out":  {"#" + strings.ReplaceAll(other, "\n", "\n#") + "\n" + ours, true},
		"UTF-16":         {inUTF16(ours), false},
		"DER":            {string(der.Bytes), false},
	} {
		file := write(t, filepath.Join(t.TempDir(), "ca.pem"), test.text)
		client, err := lockstead.New(node, lockstead.CA(file), lockstead.Key("lsk_good"))
		if err == nil {
			_, err = client.Acquire(t.Context(), name, 0, 0)
		}
		isRefused := err != nil && strings.Contains(err.Error(), file) && strings.Contains(err.Error(), "PEM in UTF-8")
		if test.isTrusted && err != nil || !test.isTrusted && !isRefused {
			t.Error(name, err)
		}
	}
}

// otherCA returns a certificate that no node has.
func otherCA(t *testing.T) string {
	public, private, _ := ed25519.GenerateKey(nil) // It never fails.
	der, err := x509.CreateCertificate(rand.Reader, new(x509.Certificate), new(x509.Certificate), public, private)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}
