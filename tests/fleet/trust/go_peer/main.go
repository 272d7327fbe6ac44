// go-tuf as a stranger to the fleet's repository.
//
//	peer read ROOT_FILE URL CACHE TARGET...   prints each target, after go-tuf's client has verified it
//	peer make FILES REPOSITORY                signs groups/plants.json and the manifests below FILES/maps
package main

import (
	"crypto"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/sigstore/sigstore/pkg/signature"
	"github.com/theupdateframework/go-tuf/v2/metadata"
	"github.com/theupdateframework/go-tuf/v2/metadata/config"
	"github.com/theupdateframework/go-tuf/v2/metadata/updater"
)

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func read(rootFile, url, cache string, names []string) {
	settings := must(config.New(url+"/metadata", must(os.ReadFile(rootFile))))
	settings.LocalMetadataDir, settings.LocalTargetsDir = cache, cache
	settings.RemoteTargetsURL = url + "/targets"
	client := must(updater.New(settings))
	check(client.Refresh())
	for _, name := range names {
		_, data, err := client.DownloadTarget(must(client.GetTargetInfo(name)), "", "")
		check(err)
		fmt.Println(string(data))
	}
}

func write(path string, data []byte) {
	check(os.MkdirAll(filepath.Dir(path), 0o755))
	check(os.WriteFile(path, data, 0o644))
}

func save[T metadata.Roles](role *metadata.Metadata[T], key ed25519.PrivateKey, path string) {
	must(role.Sign(must(signature.LoadSigner(key, crypto.Hash(0)))))
	write(path, must(role.ToBytes(true)))
}

func makeRepository(files, repository string) {
	expires := time.Now().UTC().AddDate(0, 6, 0).Truncate(time.Second)
	private := map[string]ed25519.PrivateKey{}
	newKey := func(role string) *metadata.Key {
		public, key, err := ed25519.GenerateKey(nil)
		check(err)
		private[role] = key
		return must(metadata.KeyFromPublicKey(public))
	}
	file := func(name string) string { return filepath.Join(repository, "metadata", name) }

	root, targets := metadata.Root(expires), metadata.Targets(expires)
	snapshot, timestamp := metadata.Snapshot(expires), metadata.Timestamp(expires)
	for _, role := range []string{"root", "targets", "snapshot", "timestamp"} {
		check(root.Signed.AddKey(newKey(role), role))
	}
	targets.Signed.Delegations = &metadata.Delegations{Keys: map[string]*metadata.Key{}}
	for role, pattern := range map[string]string{"devices": "maps/*/*/*", "plans": "groups/*"} {
		targets.Signed.Delegations.Roles = append(targets.Signed.Delegations.Roles, metadata.DelegatedRole{
			Name: role, KeyIDs: []string{}, Threshold: 1, Terminating: true, Paths: []string{pattern},
		})
		check(targets.Signed.AddKey(newKey(role), role))
		delegated := metadata.Targets(expires)
		for _, path := range must(filepath.Glob(filepath.Join(files, pattern))) {
			name, data := must(filepath.Rel(files, path)), must(os.ReadFile(path))
			entry := must(metadata.TargetFile().FromBytes(name, data, "sha256"))
			delegated.Signed.Targets[name] = entry
			hashed := hex.EncodeToString(entry.Hashes["sha256"]) + "." + filepath.Base(name)
			write(filepath.Join(repository, "targets", filepath.Dir(name), hashed), data)
		}
		save(delegated, private[role], file("1."+role+".json"))
		snapshot.Signed.Meta[role+".json"] = metadata.MetaFile(1)
	}
	save(root, private["root"], file("1.root.json"))
	save(targets, private["targets"], file("1.targets.json"))
	save(snapshot, private["snapshot"], file("1.snapshot.json"))
	save(timestamp, private["timestamp"], file("timestamp.json"))
}

func main() {
	if os.Args[1] == "read" {
		read(os.Args[2], os.Args[3], os.Args[4], os.Args[5:])
	} else {
		makeRepository(os.Args[2], os.Args[3])
	}
}
